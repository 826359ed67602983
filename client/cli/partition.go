package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/clusterhealth"
	"github.com/teralog/teralog/wire"
)

// Partition is the command `teralog partition`.
func Partition(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "partition", []subcommand{
		{"ls|list", "list partitions with their replicas", partitionList},
		{"describe|info|why", "show each replica of a partition", partitionDescribe},
		{"transfer-leader", "make another in-sync replica the leader", partitionTransfer},
		{"move", "move a partition to other brokers or disks", partitionMove},
		{"recover", "elect a leader for an offline partition, accepting data loss", partitionRecover},
		{"skip-damage", "give up the damaged records of a coordinator's log", partitionSkipDamage},
	}, args, in, out, notes)
}

// runOnPartition is run for a command whose arguments name one partition, as
// TOPIC/N, TOPIC N or TOPIC -p N.
func (f *flags) runOnPartition(ctx context.Context, args []string, do func(*client.Client, wire.PartitionStatus) error) error {
	flagged := f.String("p", "", "the partition, instead of TOPIC/PARTITION")
	f.Alias("p", "partition")
	return f.run(ctx, args, 1, 2, func(c *client.Client, args []string) error {
		topic, suffix, _ := strings.Cut(args[0], "/")
		given := slices.DeleteFunc(append([]string{suffix, *flagged}, args[1:]...), func(s string) bool { return s == "" })
		number, err := strconv.ParseUint(cmp.Or(given...), 10, 31)
		if topic == "" || len(given) != 1 || err != nil {
			return usageError("name one partition, such as orders/3")
		}
		p, err := findPartition(ctx, c, topic, int32(number))
		if err != nil {
			return err
		}
		return do(c, p)
	})
}

func findPartition(ctx context.Context, c *client.Client, topic string, number int32) (wire.PartitionStatus, error) {
	all, err := c.ListPartitions(ctx, topic, wire.AnyPartition)
	if err != nil {
		return wire.PartitionStatus{}, err
	}
	if int(number) >= len(all) {
		return wire.PartitionStatus{}, noSuchPartition(topic, len(all), int(number))
	}
	return all[number], nil
}

func noSuchPartition(topic string, count, number int) error {
	return &exitError{Code: exitNotFound, Err: fmt.Errorf("topic %s has partitions 0 to %d, not %d", topic, count-1, number)}
}

func replicaNodes(p wire.PartitionStatus) []wire.NodeID {
	nodes := make([]wire.NodeID, len(p.Replicas))
	for n, r := range p.Replicas {
		nodes[n] = r.Node
	}
	return nodes
}

func replicationState(p wire.PartitionStatus) string {
	switch {
	case p.Leader == wire.NoNode:
		return "offline"
	case len(p.ISR) < int(p.MinISR):
		return "below-min-isr"
	case p.TooFewRacks:
		return "below-min-racks"
	case len(p.ISR) < len(p.Replicas)-len(p.Adding):
		return "under-replicated"
	case isMoving(p):
		return "moving"
	}
	return "ok"
}

type partitionRow struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	State     string        `json:"state"`
	Leader    wire.NodeID   `json:"leader"`
	Epoch     wire.Epoch    `json:"epoch"`
	Replicas  []wire.NodeID `json:"replicas"`
	ISR       []wire.NodeID `json:"isr"`
	ELR       []wire.NodeID `json:"elr"`
	LastKnown []wire.NodeID `json:"last_known_elr"`
	Target    []wire.NodeID `json:"moving_to"`
	Logs      []replicaRow  `json:"logs"`
}

type replicaRow struct {
	Node          wire.NodeID  `json:"node"`
	Directory     string       `json:"directory"`
	End           *wire.Offset `json:"end"`
	HighWatermark *wire.Offset `json:"high_watermark"`
	Bytes         *int64       `json:"bytes"`
}

func partitionRows(all ...wire.PartitionStatus) ([]partitionRow, *table) {
	rows, t := []partitionRow{}, newTable("TOPIC", "PARTITION", "STATE", "LEADER", "EPOCH", "REPLICAS", "ISR", "BYTES")
	for _, p := range all {
		row := partitionRow{p.Topic, p.ID.Partition, replicationState(p), p.Leader, p.Epoch, replicaNodes(p),
			jsonArray(p.ISR), jsonArray(p.ELR), jsonArray(p.LastKnown), jsonArray(p.Target), nil}
		for _, r := range p.Replicas {
			row.Logs = append(row.Logs, replicaRow{r.Node, r.Dir.String(), jsonFigure(r.End), jsonFigure(r.HighWatermark), jsonFigure(r.Bytes)})
		}
		rows = append(rows, row)
		t.row(p.Topic, row.Partition, row.State, formatNodes(p.Leader), p.Epoch, formatNodes(row.Replicas...), formatNodes(p.ISR...), roughSize(partitionBytes(p)))
	}
	return rows, t
}

func partitionList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog partition ls [TOPIC] [flags]

Without a topic it lists all, including the internal ones, whose names begin with @.

  teralog partition ls --unhealthy
  teralog partition ls orders --node 2
`, out)
	unhealthy := f.Bool("unhealthy", false, "only partitions that are offline or under-replicated")
	var nodes nodeList
	f.Var(&nodes, "node", "only partitions with a replica on one of these nodes")
	return f.run(ctx, args, 0, 1, func(c *client.Client, args []string) error {
		filter := wire.AnyPartition
		if *unhealthy {
			filter = wire.UnhealthyPartition
		}
		all, err := c.ListPartitions(ctx, cmp.Or(args...), filter)
		if err != nil {
			return err
		}
		all = slices.DeleteFunc(all, func(p wire.PartitionStatus) bool {
			return len(nodes) > 0 && !slices.ContainsFunc(p.Replicas, func(r wire.ReplicaStatus) bool { return slices.Contains(nodes, r.Node) })
		})
		slices.SortStableFunc(all, func(a, b wire.PartitionStatus) int { return strings.Compare(a.Topic, b.Topic) })
		return f.print(partitionRows(all...))
	})
}

func replicaRole(p wire.PartitionStatus, r wire.ReplicaStatus) string {
	switch node := r.Node; {
	case node == p.Leader:
		return "leader"
	case slices.Contains(p.ISR, node):
		return "in sync"
	case slices.Contains(p.ELR, node):
		return "eligible"
	case slices.Contains(p.LastKnown, node):
		return "last known"
	case r.Copied == clusterhealth.CopyWaits:
		return "waiting to copy"
	case slices.Contains(p.Adding, node):
		return "being added"
	}
	return "out of sync"
}

// whyOffline says what a partition without a leader waits for.
func whyOffline(p wire.PartitionStatus) string {
	if len(p.ELR) > 0 {
		return "it waits for any of the nodes " + formatNodes(p.ELR...) + ", which have every committed record"
	}
	return "it waits for all of the nodes " + formatNodes(p.LastKnown...) + ", to elect the longest log"
}

func partitionDescribe(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog partition describe TOPIC/PARTITION [flags]

  teralog partition describe orders/3
`, out)
	return f.runOnPartition(ctx, args, func(_ *client.Client, p wire.PartitionStatus) error {
		rows, summary := partitionRows(p)
		replicas := newTable("NODE", "ROLE", "LOG END", "HIGH WATERMARK", "BYTES", "DIRECTORY")
		for _, r := range p.Replicas {
			replicas.row(r.Node, replicaRole(p, r), figure(r.End), figure(r.HighWatermark), roughSize(r.Bytes), r.Dir)
		}
		tables := []*table{summary, replicas}
		if p.Leader == wire.NoNode {
			tables = append(tables, newTable("The partition is offline: "+whyOffline(p)+"."))
		}
		if p.LossEpoch > 0 {
			tables = append(tables, newTable(fmt.Sprintf("Records may have been lost when leader epoch %d began; first offset affected: %s.", p.LossEpoch, figure(p.LossOffset))))
		}
		return f.print(rows[0], tables...)
	})
}

func partitionTransfer(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog partition transfer-leader TOPIC/PARTITION [--to NODE] [flags]

The new leader also becomes the preferred leader.

  teralog partition transfer-leader orders/3 --to 2
`, out)
	to := f.String("to", "", "an in-sync replica (default: any other one)")
	f.Alias("to", "node")
	return f.runOnPartition(ctx, args, func(c *client.Client, p wire.PartitionStatus) (err error) {
		node := wire.NoNode
		if f.IsSet("to") {
			if node, err = parseNode(*to); err != nil {
				return err
			}
		}
		if err := c.TransferLeader(ctx, p.ID, node); err != nil {
			return err
		}
		if p, err = findPartition(ctx, c, p.Topic, p.ID.Partition); err != nil {
			return err
		}
		rows, _ := partitionRows(p)
		return f.report(rows[0], "node %d leads %s/%d", p.Leader, p.Topic, p.ID.Partition)
	})
}

func partitionMove(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog partition move TOPIC/PARTITION [flags]

Copies the partition while it serves. Old replicas are removed only after the new
ones are in sync.

  teralog partition move orders/3 --to 4,2,3 --wait      # all replicas, the leader first
  teralog partition move orders/3 --from 1 --to 4        # replace one replica
  teralog partition move orders/3 --node 2 --dir /mnt/b  # another disk of node 2
  teralog partition move orders/3 --cancel
`, out)
	m := f.moveFlags()
	var from, to nodeList
	f.Var(&to, "to", "the new replicas")
	f.Var(&from, "from", "the replicas that --to replaces (default: all)")
	f.Alias("to", "replicas")
	node := f.String("node", "", "with --dir, the broker whose replica moves")
	dir := f.String("dir", "", "the path or id of a data directory, as in node ls --dirs")
	cancel := f.Bool("cancel", false, "cancel the move in progress")
	return f.runOnPartition(ctx, args, func(c *client.Client, p wire.PartitionStatus) (err error) {
		move := wire.PartitionMove{ID: p.ID}
		switch brokers, disks := len(to)+len(from) > 0, *dir != ""; {
		case *cancel && !brokers && !disks:
			return cancelMoves(ctx, c, f, *m.dry, p)
		case *cancel || brokers == disks || brokers && *node != "":
			return usageError("give either --to, --dir or --cancel")
		case brokers:
			move.Replicas, err = replacedReplicas(p, from, to)
		default:
			move.Dir, err = findDir(ctx, c, p, *node, *dir)
		}
		if err != nil {
			return err
		}
		return runMoves(ctx, c, f, m, notes, []wire.PartitionStatus{p}, []wire.PartitionMove{move}, map[string]any{})
	})
}

// replacedReplicas never changes the number of replicas: --to 4 meant for one
// replica must not delete the others.
func replacedReplicas(p wire.PartitionStatus, from, to []wire.NodeID) ([]wire.NodeID, error) {
	current := replicaNodes(p)
	if len(p.Target) > 0 {
		current = p.Target
	}
	if len(from) == 0 {
		from = current
	}
	if len(from) != len(to) {
		return nil, usageError("--to must name one node for each of the replicas %s (min.insync.replicas is %d); use --from to replace some, or `teralog topic alter %s -r N` to change their number",
			formatNodes(from...), p.MinISR, p.Topic)
	}
	target := slices.Clone(current)
	for n, node := range from {
		at := slices.Index(current, node)
		if at < 0 {
			return nil, usageError("node %d has no replica of %s/%d; the replicas are %s", node, p.Topic, p.ID.Partition, formatNodes(current...))
		}
		target[at] = to[n]
	}
	return target, nil
}

func findDir(ctx context.Context, c *client.Client, p wire.PartitionStatus, node, dir string) (wire.UUID, error) {
	if id, err := wire.ParseUUID(dir); err == nil {
		return id, nil
	}
	if node == "" && len(p.Replicas) != 1 {
		return wire.UUID{}, usageError("--dir needs --node, one of %s", formatNodes(replicaNodes(p)...))
	}
	n, err := findNode(ctx, c, cmp.Or(node, formatNodes(replicaNodes(p)...)))
	if err != nil {
		return wire.UUID{}, err
	}
	for _, d := range n.Dirs {
		if path.Clean(d.Path) == path.Clean(dir) {
			return d.ID, nil
		}
	}
	return wire.UUID{}, &exitError{Code: exitNotFound, Err: fmt.Errorf("node %d has no data directory %q; `teralog node ls --dirs` lists them", n.ID, dir)}
}

func partitionRecover(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog partition recover TOPIC/PARTITION --unsafe [flags]

Holds an unclean election: the running replica with the longest log becomes the
leader of an offline partition. Acknowledged records that only other replicas
have are lost for good, and their offsets are used again.

  teralog partition recover orders/3 --dry-run
  teralog partition recover orders/3 --unsafe --yes
`, out)
	unsafe := f.Bool("unsafe", false, "accept the loss of acknowledged records")
	f.Alias("unsafe", "unclean")
	yes := f.Bool("yes", false, "do not ask for confirmation")
	dry := f.Bool("dry-run", false, "only show where the running replicas end")
	return f.runOnPartition(ctx, args, func(c *client.Client, p wire.PartitionStatus) error {
		name := fmt.Sprintf("%s/%d", p.Topic, p.ID.Partition)
		var ends []string
		for _, r := range p.Replicas {
			ends = append(ends, fmt.Sprintf("node %d: %s", r.Node, figure(r.End)))
		}
		action := fmt.Sprintf("elect a running replica of %s and lose the records past its log end (%s)", name, strings.Join(ends, ", "))
		switch err := c.ElectUnclean(ctx, p.ID, true); {
		case err != nil:
			return err
		case *dry:
			rows, _ := partitionRows(p)
			return f.report(rows[0], "would %s", action)
		case !*unsafe:
			return usageError("%s is offline: %s; add --unsafe to go on without them and accept data loss", name, whyOffline(p))
		}
		if err := confirm(ctx, in, notes, *yes, action, name); err != nil {
			return err
		}
		return electUnclean(ctx, c, f, p)
	})
}

func electUnclean(ctx context.Context, c *client.Client, f *flags, before wire.PartitionStatus) error {
	if err := c.ElectUnclean(ctx, before.ID, false); err != nil {
		return err
	}
	var p wire.PartitionStatus
	if err := awaitSettled(ctx, "the election", func() (_ bool, err error) {
		p, err = findPartition(ctx, c, before.Topic, before.ID.Partition)
		return p.Leader != wire.NoNode, err
	}); err != nil {
		return err
	}
	result := map[string]any{"topic": p.Topic, "partition": p.ID.Partition, "leader": p.Leader, "epoch": p.Epoch, "lost_from": nil}
	outcome := "an eligible replica returned, so nothing was lost"
	if p.LossEpoch != before.LossEpoch {
		from := max(p.LossOffset, 0) // a sole replica restarts empty
		result["lost_from"], outcome = from, fmt.Sprintf("any records from offset %d on are lost", from)
	}
	if len(p.ISR) < int(p.MinISR) {
		outcome += fmt.Sprintf("; writes resume when %d replicas are in sync, or after lowering min.insync.replicas", p.MinISR)
	}
	return f.report(result, "node %d leads %s/%d; %s", p.Leader, p.Topic, p.ID.Partition, outcome)
}
