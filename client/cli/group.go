package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/seek"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/groupwhy"
	"github.com/teralog/teralog/wire"
)

// Group is the command `teralog group`.
func Group(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "group", []subcommand{
		{"ls|list", "list groups and queues with their lag", groupList},
		{"describe", "show a group's members, offsets and lag", groupDescribe},
		{"why", "name what blocks or delays a group", groupWhy},
		{"settings", "list a group's settings", groupSettings},
		{"alter", "change the settings of a queue or a group", groupAlter},
		{"seek", "move a stopped group's offsets", groupSeek},
		{"evict", "take a member's partitions away", groupEvict},
		{"delete|rm", "delete a stopped group, or its offsets of one topic", groupDelete},
	}, args, in, out, notes)
}

type lagJSON struct {
	Records int64   `json:"lag"`
	Bytes   int64   `json:"lag_bytes"`
	Seconds float64 `json:"lag_seconds"`
}

func newLagJSON(l wire.Lag) lagJSON { return lagJSON{l.Records, l.Bytes, float64(l.Millis) / 1000} }

type groupJSON struct {
	Name        string      `json:"name"`
	State       string      `json:"state"`
	Protocol    string      `json:"protocol"`
	Strategy    string      `json:"strategy"`
	Generation  int32       `json:"generation"`
	Coordinator wire.NodeID `json:"coordinator"`
	Temporary   bool        `json:"temporary"`
	MemberCount int32       `json:"member_count"`
	lagJSON
	LagComplete bool `json:"lag_complete"`

	CatchUp    catchUpJSON          `json:"catch_up,omitzero"`
	Members    []groupMemberJSON    `json:"members,omitzero"`
	Partitions []groupPartitionJSON `json:"partitions,omitzero"`
	Rebalances []groupRebalanceJSON `json:"rebalances,omitzero"`
	Settings   map[string]string    `json:"settings,omitzero"`
}

type groupMemberJSON struct {
	ID         string             `json:"id"`
	Instance   string             `json:"instance"`
	Client     string             `json:"client"`
	Host       string             `json:"host"`
	Partitions map[string][]int32 `json:"partitions"`
	Topics     []string           `json:"topics,omitempty"` // in a share group, whose members own no partitions
}

type groupPartitionJSON struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Member    string      `json:"member"`
	Offset    wire.Offset `json:"offset"`
	Start     wire.Offset `json:"start"`
	End       wire.Offset `json:"end"`
	lagJSON
	Error   string      `json:"error,omitempty"`
	CatchUp catchUpJSON `json:"catch_up"`

	Share *client.SharePartition `json:"share,omitempty"`
}

type groupRebalanceJSON struct {
	Time           int64  `json:"time"`
	DurationMillis int64  `json:"duration_ms"`
	Generation     int32  `json:"generation"`
	Cause          string `json:"cause"`
}

func formatMillis(ms int64) string { return groupwhy.FormatMillis(ms) }

func formatOffset(o wire.Offset) string {
	if o < 0 {
		return "-"
	}
	return fmt.Sprint(o)
}

func newGroupTable() *table {
	return newTable("GROUP", "STATE", "MEMBERS", "STRATEGY", "COORDINATOR", "LAG", "LAG-BYTES", "LAG-TIME", "PROTOCOL")
}

// summarizeGroup adds the group to t and returns the same as JSON.
func summarizeGroup(t *table, d *wire.GroupDescription) groupJSON {
	lag, complete := d.Lag()
	records := fmt.Sprint(lag.Records)
	if !complete {
		records = ">=" + records
	}
	t.row(d.Name, d.State, d.MemberCount, cmp.Or(d.Protocol, "-"), d.Coordinator, records, lag.Bytes, formatMillis(lag.Millis), cmp.Or(d.ProtocolType, "-"))
	return groupJSON{Name: d.Name, State: d.State.String(), Protocol: d.ProtocolType, Strategy: d.Protocol, Generation: d.Generation,
		Coordinator: d.Coordinator, Temporary: d.Temporary, MemberCount: d.MemberCount, lagJSON: newLagJSON(lag), LagComplete: complete}
}

func groupList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog group ls [flags]\n\nLists consumer groups and queues with their total lag.\n", out)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		groups, missing := c.ListGroups(ctx)
		if missing != nil && !incomplete(missing) {
			return missing
		}
		t, all := newGroupTable(), []groupJSON{}
		isRedrive := func(g wire.GroupSummary) bool { return wire.IsDeadLetterTopic(g.Name) } // see dlq ls
		var described [64]*wire.GroupDescription
		for some := range slices.Chunk(slices.DeleteFunc(groups, isRedrive), len(described)) {
			errs := task.Parallel(len(some), func(i int) (err error) {
				described[i], err = c.DescribeGroup(ctx, some[i].Name)
				return err
			})
			for i, err := range errs {
				if err == nil {
					all = append(all, summarizeGroup(t, described[i]))
				} else if !errors.Is(err, wire.CodeUnknownGroup) {
					return err
				}
			}
		}
		return cmp.Or(f.print(all, t), missing)
	})
}

const groupDescribeHelp = `Usage: teralog group describe GROUP [flags]

Shows a group's state, its offset and lag in each partition, its members and its
recent rebalances, and estimates when it will have caught up. With -o json, "lag"
is the total in records. A queue's offset is its first unfinished record,
and further columns count the records that are locked, that back off, that are
parked behind their key, and that wait to become dead letters.
`

func groupDescribe(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(groupDescribeHelp, out)
	return runOnNamed(ctx, f, args, (*client.Client).DescribeGroup,
		func(c *client.Client, d *wire.GroupDescription) error {
			details, err := c.Operator().GroupDetails(ctx, d.Name)
			if err != nil {
				return err
			}
			tables := []*table{newGroupTable()}
			g := summarizeGroup(tables[0], d)
			for _, t := range []*table{
				g.addPartitions(d, details), g.addMembers(d), g.addRebalances(d.Rebalances),
				g.addSettings(details.Settings), g.addCatchUp(d.Slowest()),
			} {
				if len(t.lines) > 1 {
					tables = append(tables, t)
				}
			}
			return f.print(g, tables...)
		})
}

func (g *groupJSON) addPartitions(d *wire.GroupDescription, details *client.GroupDetails) *table {
	t := newTable("TOPIC", "PARTITION", "OFFSET", "END", "LAG", "LAG-BYTES", "LAG-TIME", "MEMBER")
	if isShareGroup(d) {
		t = newTable("TOPIC", "PARTITION", "OFFSET", "END", "LAG", "LAG-BYTES", "LAG-TIME",
			"LOCKED", "BACKING-OFF", "PARKED", "DEAD-LETTERING")
	}
	shares := indexShares(details)
	g.Partitions = make([]groupPartitionJSON, len(d.Partitions))
	for i, p := range d.Partitions {
		row := groupPartitionJSON{p.Topic, p.ID.Partition, p.Member, p.Offset, p.Start, p.End, newLagJSON(p.Lag), "", newCatchUpJSON(p.CatchUp), nil}
		cells := []any{p.Topic, row.Partition, formatOffset(p.Offset)}
		if p.Code == wire.CodeOK {
			cells = append(cells, p.End, p.Records, p.Bytes, formatMillis(p.Millis))
		} else {
			row.Start, row.End, row.Error = -1, -1, p.Code.Error()
			cells = append(cells, p.Code, "-", "-", "-")
		}
		if isShareGroup(d) {
			row.Share = new(shares.of(p))
			cells = append(cells, row.Share.Locked, row.Share.BackingOff, row.Share.Parked+row.Share.Waiting, row.Share.DeadLettering)
		} else {
			cells = append(cells, cmp.Or(p.Member, "-"))
		}
		t.row(cells...)
		g.Partitions[i] = row
	}
	return t
}

func (g *groupJSON) addMembers(d *wire.GroupDescription) *table {
	t := newTable("MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS")
	if isShareGroup(d) {
		t = newTable("MEMBER", "CLIENT", "HOST", "TOPICS")
	}
	g.Members = make([]groupMemberJSON, len(d.Members))
	for i, m := range d.Members {
		g.Members[i] = groupMemberJSON{m.ID, m.Instance, m.Client, m.Host, map[string][]int32{}, nil}
		if isShareGroup(d) {
			g.Members[i].Topics = m.Topics
			t.row(m.ID, m.Client, m.Host, cmp.Or(strings.Join(m.Topics, ","), "-"))
			continue
		}
		n := 0
		for _, topic := range m.Partitions {
			g.Members[i].Partitions[topic.Name] = topic.Partitions
			n += len(topic.Partitions)
		}
		t.row(m.ID, cmp.Or(m.Instance, "-"), m.Client, m.Host, n)
	}
	return t
}

func (g *groupJSON) addRebalances(rebalances []wire.GroupRebalance) *table {
	t := newTable("REBALANCED", "TOOK", "CAUSE")
	g.Rebalances = make([]groupRebalanceJSON, len(rebalances))
	for i, r := range rebalances {
		g.Rebalances[i] = groupRebalanceJSON(r)
		t.row(formatTime(r.Time), formatMillis(r.DurationMillis), r.Cause)
	}
	return t
}

const groupDeleteHelp = `Usage: teralog group delete GROUP [flags]

Deletes a group and its offsets. Its members must be stopped. Its settings and
its retry and dead-letter topics stay.
`

func groupDelete(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(groupDeleteHelp, out)
	topic := f.String("topic", "", "delete only the offsets of this topic, which no member may subscribe to")
	yes := f.Bool("yes", false, "do not ask for confirmation")
	f.Alias("yes", "y")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		group, what := args[0], "group "+printable(args[0])
		if f.IsSet("topic") {
			what = fmt.Sprintf("the offsets of %s in topic %s", what, printable(*topic))
		}
		d, err := c.DescribeGroup(ctx, group)
		if err == nil {
			err = confirm(ctx, in, notes, *yes, "delete "+what, group, offsetsTable(d, *topic))
		}
		if err == nil && f.IsSet("topic") {
			err = c.DeleteGroupOffsets(ctx, group, *topic)
		} else if err == nil {
			err = c.DeleteGroup(ctx, group)
		}
		if err != nil {
			return err
		}
		if retries := seek.GroupTopics(d, true); len(retries) > 0 && !f.IsSet("topic") {
			fmt.Fprintf(notes, "these topics of the group remain: %s %s\n", wire.DeadLetterTopic(group), strings.Join(retries, " "))
		}
		return f.report(map[string]any{"name": group, "topic": *topic, "deleted": true}, "deleted %s", what)
	})
}

// offsetsTable lists a group's committed offsets in a topic, or in all topics if that is empty.
func offsetsTable(d *wire.GroupDescription, topic string) *table {
	t := newTable("TOPIC", "PARTITION", "OFFSET", "LAG")
	for _, p := range d.Partitions {
		if p.Offset < 0 || topic != "" && p.Topic != topic {
			continue
		}
		var lag any = "unknown"
		if p.Code == wire.CodeOK {
			lag = p.Lag.Records
		}
		t.row(p.Topic, p.ID.Partition, p.Offset, lag)
	}
	return t
}

const groupEvictHelp = `Usage: teralog group evict GROUP MEMBER [flags]

Removes a member, given by its id or instance id, without waiting for its session
to expire. A member that is still running joins again.
`

func groupEvict(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(groupEvictHelp, out)
	return f.run(ctx, args, 2, 2, func(c *client.Client, args []string) error {
		d, err := c.DescribeGroup(ctx, args[0])
		if err != nil {
			return err
		}
		id := args[1]
		for _, m := range d.Members {
			if m.Instance != "" && m.Instance == args[1] {
				id = m.ID
			}
		}
		if err := c.RemoveGroupMember(ctx, d.Name, id); errors.Is(err, wire.CodeUnknownMember) {
			return &exitError{Code: exitNotFound, Err: err}
		} else if err != nil {
			return err
		}
		return f.report(map[string]string{"name": d.Name, "evicted": id}, "evicted member %s", printable(id))
	})
}
