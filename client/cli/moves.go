package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/clusterhealth"
	"github.com/teralog/teralog/wire"
)

// moveFlags are the flags of every command that starts moves.
type moveFlags struct {
	dry, wait *bool
	throttle  *string
}

func (f *flags) moveFlags() moveFlags {
	m := moveFlags{
		dry:      f.Bool("dry-run", false, "only check and show the change"),
		wait:     f.Bool("wait", false, "show progress until the data has moved; an interrupt does not stop the moves"),
		throttle: f.String("throttle", "", "set the cluster's limit on what each broker copies for moves, such as 50MiB/s, or none"),
	}
	f.Alias("wait", "watch")
	return m
}

// start makes a change. The throttle is set after the change has been validated
// and before it is made.
func (m moveFlags) start(ctx context.Context, c *client.Client, change func(validateOnly bool) error) error {
	if *m.throttle == "" {
		return change(*m.dry)
	}
	rate, err := parseThrottle(*m.throttle)
	if err != nil {
		return err
	}
	if err := change(true); err != nil || *m.dry {
		return err
	}
	if err := c.SetMoveThrottle(ctx, rate); err != nil {
		return err
	}
	return change(false)
}

func (m moveFlags) waits() bool { return *m.wait && !*m.dry }

// result names how far the command went, for JSON.
func (m moveFlags) result() string {
	if m.waits() {
		return "done"
	}
	return tense(*m.dry, "dry_run", "started")
}

// partitionBytes returns the size of the largest replica, or -1.
func partitionBytes(p wire.PartitionStatus) int64 {
	size := int64(-1)
	for _, r := range p.Replicas {
		if slices.Contains(p.ISR, r.Node) {
			size = max(size, r.Bytes)
		}
	}
	return size
}

// bytesLeft returns what the moves of the partitions have yet to copy, or -1.
func bytesLeft(partitions ...wire.PartitionStatus) (left int64) {
	for _, p := range partitions {
		size := partitionBytes(p)
		if size < 0 {
			return -1
		}
		for _, r := range p.Replicas {
			if slices.Contains(p.Target, r.Node) && !slices.Contains(p.ISR, r.Node) {
				left += max(size-max(r.Bytes, 0), 0)
			} else if r.NextDir != (wire.UUID{}) {
				left += max(size-max(r.Copied, 0), 0)
			}
		}
	}
	return left
}

// A moveMeter derives the rate of moves from samples of the bytes left.
type moveMeter struct {
	at   time.Time
	left int64
	rate float64 // bytes per second, smoothed; net of what producers add
}

func (m *moveMeter) sample(now time.Time, left int64) {
	if elapsed := now.Sub(m.at).Seconds(); !m.at.IsZero() && elapsed > 0 && left >= 0 && m.left >= 0 {
		rate := max(float64(m.left-left)/elapsed, 0)
		m.rate = (cmp.Or(m.rate, rate) + rate) / 2
	}
	m.at, m.left = now, left
}

// seconds returns the estimated time remaining, or -1.
func (m *moveMeter) seconds() int64 {
	if m.left < 0 || m.rate < 1 || float64(m.left)/m.rate > 1e9 {
		return -1
	}
	return int64(float64(m.left)/m.rate) + 1
}

func (m *moveMeter) line(moves int) string {
	remaining := "unknown"
	if s := m.seconds(); s >= 0 {
		remaining = (time.Duration(s) * time.Second).String()
	}
	return fmt.Sprintf("partitions moving: %d, left: %s, rate: %s/s, time remaining: %s", moves, roughSize(m.left), roughSize(int64(m.rate)), remaining)
}

// watchMoves reports progress until none of the moves that mine selects is left
// and done, if not nil, agrees.
func watchMoves(ctx context.Context, c *client.Client, notes io.Writer, topic string, mine func(wire.PartitionStatus) bool, done func() (bool, error)) error {
	var meter moveMeter
	return pollUntil(ctx, func() (bool, error) {
		moving, err := c.ListPartitions(ctx, topic, wire.MovingPartition)
		if err != nil {
			return false, err
		}
		moving = slices.DeleteFunc(moving, func(p wire.PartitionStatus) bool { return mine != nil && !mine(p) })
		if first := meter.at.IsZero(); time.Since(meter.at) >= time.Second {
			if meter.sample(time.Now(), bytesLeft(moving...)); !first {
				fmt.Fprintln(notes, meter.line(len(moving))+queuedMoves(moving)+silentReplicas(moving))
			}
		}
		if len(moving) > 0 || done == nil {
			return len(moving) == 0, nil
		}
		return done()
	})
}

// isQueued reports whether one of p's new replicas waits for its turn, and none copies.
func isQueued(p wire.PartitionStatus) (queued bool) {
	for _, r := range p.Replicas {
		if r.Copied == clusterhealth.CopyWaits {
			queued = true
		} else if slices.Contains(p.Adding, r.Node) && !slices.Contains(p.ISR, r.Node) {
			return false
		}
	}
	return queued
}

// queuedMoves says how many moves wait for their turn.
func queuedMoves(moving []wire.PartitionStatus) string {
	others := slices.DeleteFunc(slices.Clone(moving), isQueued)
	if len(others) == len(moving) {
		return ""
	}
	return fmt.Sprintf("; waiting for a turn: %d", len(moving)-len(others))
}

// silentReplicas names the target brokers that a move cannot hear from.
func silentReplicas(moving []wire.PartitionStatus) string {
	var nodes []wire.NodeID
	for _, p := range moving {
		for _, r := range p.Replicas {
			if r.End < 0 && slices.Contains(p.Target, r.Node) && !slices.Contains(nodes, r.Node) {
				nodes = append(nodes, r.Node)
			}
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	return "; waiting for node " + formatNodes(nodes...)
}

// A moveRow is one planned or running move.
type moveRow struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	From      []wire.NodeID `json:"from"`
	To        []wire.NodeID `json:"to"`
	Directory string        `json:"directory,omitempty"`
	Bytes     *int64        `json:"bytes_left"`
	Waiting   bool          `json:"waiting,omitempty"`
}

// A moveList collects moves for both forms of output.
type moveList struct {
	rows  []moveRow
	table *table
	bytes int64
}

func newMoveList() *moveList {
	return &moveList{rows: []moveRow{}, table: newTable("TOPIC", "PARTITION", "FROM", "TO", "TO COPY")}
}

func (l *moveList) add(p wire.PartitionStatus, to []wire.NodeID, dir wire.UUID, bytes int64) {
	from := slices.DeleteFunc(replicaNodes(p), func(n wire.NodeID) bool { return slices.Contains(p.Adding, n) })
	row, target := moveRow{p.Topic, p.ID.Partition, from, to, "", jsonFigure(bytes), isQueued(p)}, formatNodes(to...)
	if len(to) == 0 {
		row.To, row.Directory, target = from, dir.String(), "directory "+dir.String()
	} else if slices.Equal(from, to) && p.Leader != to[0] {
		target += " (leader only)"
	} else if row.Waiting {
		target += " (waiting)"
	}
	l.rows, l.bytes = append(l.rows, row), addFigures(l.bytes, bytes)
	l.table.row(p.Topic, p.ID.Partition, formatNodes(from...), target, roughSize(bytes))
}

// print writes the moves, further tables and a summary; the last two are extra under -o json.
func (l *moveList) print(f *flags, extra map[string]any, summary string, tables ...*table) error {
	extra["moves"], extra["bytes_left"] = l.rows, jsonFigure(l.bytes)
	if len(l.rows) > 0 {
		tables = append([]*table{l.table}, tables...)
	}
	return f.print(extra, append(tables, newTable(summary))...)
}

// runMoves starts moves of the given partitions, waits if asked to, and reports as moveList.print does.
func runMoves(ctx context.Context, c *client.Client, f *flags, m moveFlags, notes io.Writer,
	partitions []wire.PartitionStatus, moves []wire.PartitionMove, extra map[string]any, tables ...*table,
) error {
	byID, list := map[wire.PartitionID]wire.PartitionStatus{}, newMoveList()
	for _, p := range partitions {
		byID[p.ID] = p
	}
	for _, move := range moves {
		p, copies := byID[move.ID], 1
		if len(move.Replicas) > 0 {
			copies = len(slices.DeleteFunc(slices.Clone(move.Replicas), func(n wire.NodeID) bool { return slices.Contains(p.ISR, n) }))
		}
		list.add(p, move.Replicas, move.Dir, int64(copies)*partitionBytes(p))
	}
	if err := m.start(ctx, c, func(validateOnly bool) error { return c.MovePartitions(ctx, moves, validateOnly) }); err != nil {
		return err
	}
	summary := tense(*m.dry, "planned", "started; follow them with `teralog cluster moves --wait`")
	if m.waits() {
		if err := watchMoves(ctx, c, notes, "", func(p wire.PartitionStatus) bool { return byID[p.ID].ID == p.ID }, nil); err != nil {
			return err
		}
		if err := checkMoved(ctx, c, moves); err != nil {
			return err
		}
		summary = "done"
	}
	if summary = fmt.Sprintf("moves: %d, %s to copy: %s", len(moves), roughSize(list.bytes), summary); len(moves) == 0 {
		summary = "nothing to move"
	}
	extra["result"] = m.result()
	return list.print(f, extra, summary, tables...)
}

// checkMoved returns an error if a move has ended without reaching its target.
func checkMoved(ctx context.Context, c *client.Client, moves []wire.PartitionMove) error {
	all, err := c.ListPartitions(ctx, "", wire.AnyPartition)
	byID := map[wire.PartitionID]wire.PartitionStatus{}
	for _, p := range all {
		byID[p.ID] = p
	}
	for _, m := range moves {
		p, exists := byID[m.ID]
		inDir := slices.ContainsFunc(p.Replicas, func(r wire.ReplicaStatus) bool { return r.Dir == m.Dir })
		if exists && !inDir && !slices.Equal(replicaNodes(p), m.Replicas) {
			return &exitError{Code: exitConflict, Err: fmt.Errorf("the move of %s/%d was cancelled, replaced or failed; its replicas are %s", p.Topic, m.ID.Partition, formatNodes(replicaNodes(p)...))}
		}
	}
	return err
}

func nextDir(p wire.PartitionStatus) (dir wire.UUID) {
	for _, r := range p.Replicas {
		dir = cmp.Or(dir, r.NextDir)
	}
	return dir
}

func isMoving(p wire.PartitionStatus) bool { return len(p.Target) > 0 || nextDir(p) != wire.UUID{} }

func cancelMoves(ctx context.Context, c *client.Client, f *flags, dry bool, partitions ...wire.PartitionStatus) error {
	var moves []wire.PartitionMove
	for _, p := range partitions {
		if isMoving(p) {
			moves = append(moves, wire.PartitionMove{ID: p.ID})
		}
	}
	if err := c.MovePartitions(ctx, moves, dry); err != nil {
		return err
	}
	return f.report(map[string]any{"cancelled": len(moves), "dry_run": dry}, "moves %s: %d", tense(dry, "that would be cancelled", "cancelled"), len(moves))
}

func clusterMoves(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog cluster moves [TOPIC] [flags]

Shows the moves in progress, with bytes left, rate and time remaining.

  teralog cluster moves --wait
  teralog cluster moves orders --cancel
`, out)
	wait := f.Bool("wait", false, "show progress until no move is left")
	cancel := f.Bool("cancel", false, "return the partitions to their previous replicas")
	dry := f.Bool("dry-run", false, "with --cancel, only check")
	f.Alias("wait", "watch")
	return f.run(ctx, args, 0, 1, func(c *client.Client, args []string) error {
		topic := cmp.Or(args...)
		if *wait && !*cancel {
			if err := watchMoves(ctx, c, notes, topic, nil, nil); err != nil {
				return err
			}
		}
		var meter moveMeter
		var moving []wire.PartitionStatus
		err := pollUntil(ctx, func() (_ bool, err error) { // a rate takes two samples
			first := meter.at.IsZero()
			if time.Since(meter.at) < time.Second {
				return false, nil
			}
			moving, err = c.ListPartitions(ctx, topic, wire.MovingPartition)
			meter.sample(time.Now(), bytesLeft(moving...))
			return !first || *cancel || len(moving) == 0, err
		})
		if err != nil {
			return err
		}
		if *cancel {
			return cancelMoves(ctx, c, f, *dry, moving...)
		}
		list, summary := newMoveList(), "no moves in progress"
		for _, p := range moving {
			list.add(p, p.Target, nextDir(p), bytesLeft(p))
		}
		if len(moving) > 0 {
			summary = meter.line(len(moving)) + queuedMoves(moving) + silentReplicas(moving)
		}
		return list.print(f, map[string]any{"bytes_per_second": int64(meter.rate), "seconds_remaining": jsonFigure(meter.seconds())}, summary)
	})
}
