package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const groupWhyHelp = `Usage: teralog group why GROUP [flags]

Names what holds a group up: missing or silent members, a rebalance, an open
transaction, an unavailable partition, retries, or a member that does not commit.
For a share group also repeated deliveries, back-off, parked keys, a full window
and dead letters that wait to be written.
`

const (
	stalledAfter = 30 * time.Second // without a commit while records wait
	shownReasons = 5                // per kind, in text output
)

// A groupReason is one thing that holds a group up.
type groupReason struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
}

// A groupDiagnosis collects the reasons, the most fundamental first.
type groupDiagnosis struct {
	*wire.GroupDescription
	txns    []wire.TxnDescription
	now     int64
	reasons []groupReason
}

func groupWhy(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(groupWhyHelp, out)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) (err error) {
		d := groupDiagnosis{now: time.Now().UnixMilli(), reasons: []groupReason{}}
		if d.GroupDescription, err = c.DescribeGroup(ctx, args[0]); err != nil {
			return err
		}
		if slices.ContainsFunc(d.Partitions, func(p wire.GroupPartition) bool { return p.Stable < p.End || p.Pending != wire.NoProducer }) {
			if d.txns, err = c.ListTxns(ctx, true); err != nil {
				fmt.Fprintf(notes, "cannot name open transactions: %v\n", err)
			}
		}
		if isShareGroup(d.GroupDescription) {
			details, err := c.Operator().GroupDetails(ctx, d.Name)
			if err != nil {
				return err
			}
			letters, err := findLetters(ctx, c, d.Name, details.Waiting)
			if err != nil {
				fmt.Fprintf(notes, "cannot name the waiting keys: %v\n", err)
			}
			d.diagnoseShares(details, letters)
		} else {
			d.diagnose()
		}
		lag, _ := d.Lag()
		if f.json() {
			return f.print(map[string]any{"name": d.Name, "state": d.State.String(), "lag": lag.Records, "reasons": d.reasons})
		}
		return d.write(out, lag)
	})
}

func (d *groupDiagnosis) write(out io.Writer, lag wire.Lag) error {
	text := fmt.Sprintf("group %s is %s; members: %d; lag: %d records, %s\n", printable(d.Name), d.State, d.MemberCount, lag.Records, formatMillis(lag.Millis))
	shown := map[string]int{}
	for _, r := range d.reasons {
		if shown[r.Kind]++; shown[r.Kind] <= shownReasons {
			text += "- " + printable(r.Message) + "\n"
		} else if shown[r.Kind] == shownReasons+1 {
			text += "- and more of this kind; -o json lists all\n"
		}
	}
	if len(d.reasons) == 0 {
		text += "nothing holds it up\n"
	}
	_, err := io.WriteString(out, text)
	return err
}

func (d *groupDiagnosis) add(kind, format string, args ...any) {
	d.reasons = append(d.reasons, groupReason{kind, fmt.Sprintf(format, args...)})
}

func (d *groupDiagnosis) diagnose() {
	d.checkMembers()
	if n := len(d.Rebalances); n >= 10 && len(d.Members) > 0 && d.now-d.Rebalances[0].Time < (5*time.Minute).Milliseconds() {
		d.add("churn", "%d rebalances in %s, the last because %s", n, formatMillis(d.now-d.Rebalances[0].Time), d.Rebalances[n-1].Cause)
	}
	partitions := d.byLag()
	for _, p := range partitions {
		d.checkPartition(p)
	}
	if lag, _ := d.Lag(); len(d.reasons) == 0 && lag.Records > 0 {
		worst := partitions[0]
		d.add("backlog", "nothing is blocked%s; %s/%d has the most, %d records, and belongs to %s", d.trend(lag), worst.Topic, worst.ID.Partition, worst.Records, d.member(worst.Member))
	}
}

// byLag returns the partitions, the one with the most records first.
func (d *groupDiagnosis) byLag() []wire.GroupPartition {
	partitions := slices.Clone(d.Partitions)
	slices.SortStableFunc(partitions, func(a, b wire.GroupPartition) int { return cmp.Compare(b.Records, a.Records) })
	return partitions
}

func (d *groupDiagnosis) checkMembers() {
	if len(d.Members) == 0 {
		d.add("no_members", "the group has no members, so nothing is consumed")
	}
	seen := map[string]bool{}
	for _, p := range d.Partitions {
		seen[p.Topic] = true
	}
	for _, m := range d.Members {
		if m.Overdue && isShareGroup(d.GroupDescription) {
			d.add("silent_member", "%s has sent no heartbeat for %s; other members get its records once their locks expire", d.member(m.ID), formatMillis(m.SilentMillis))
		} else if m.Overdue {
			d.add("silent_member", "%s has sent no heartbeat for %s; it keeps its partitions until its session expires or `group evict` removes it", d.member(m.ID), formatMillis(m.SilentMillis))
		}
		if m.Blocking && !isShareGroup(d.GroupDescription) {
			d.add("rebalance", "the rebalance waits for %s, which has not polled since it began", d.member(m.ID))
		}
		for _, topic := range m.Topics {
			if !seen[topic] {
				seen[topic] = true
				d.add("missing_topic", "the subscribed topic %s does not exist", topic)
			}
		}
	}
}

func (d *groupDiagnosis) checkPartition(p wire.GroupPartition) {
	name := client.TopicPartition{Topic: p.Topic, Partition: p.ID.Partition}
	switch idle := min(d.now-p.CommitTime, p.Millis); {
	case p.Code != wire.CodeOK:
		d.add("unavailable", "%s is unavailable: %v", name, p.Code)
	case p.Offset >= 0 && p.Offset < p.Start || p.Offset > p.End:
		d.add("out_of_range", "the offset %d of %s is outside the log, which holds %d to %d; move it with `group seek`", p.Offset, name, p.Start, p.End)
	case p.Stable < p.End && p.Offset < p.End:
		txn := d.txn(func(t wire.TxnDescription) bool { return slices.Contains(t.Partitions, p.ID) })
		d.add("transaction", "%s holds read-committed consumers of %s at offset %d", txn, name, p.Stable)
	case p.Pending != wire.NoProducer:
		txn := d.txn(func(t wire.TxnDescription) bool { return t.Producer.ID == p.Pending })
		d.add("transaction", "%s holds an offset of %s, which a new owner has to wait for", txn, name)
	case p.Records == 0:
	case wire.IsRetryTopic(p.Topic):
		d.add("retries", "%d records wait for a retry in %s, the oldest for %s", p.Records, name, formatMillis(p.Millis))
	case p.Member == "" && d.State == wire.GroupStable:
		d.add("unassigned", "no member reads %s, which has a lag of %d records; `group delete --topic` drops unused offsets", name, p.Records)
	case p.Member != "" && idle > stalledAfter.Milliseconds():
		d.add("stalled", "%s has not committed %s for %s; it is stuck at or after offset %d", d.member(p.Member), name, formatMillis(idle), max(p.Offset, p.Start))
	}
}

// trend compares the lag with that of up to a minute ago.
func (d *groupDiagnosis) trend(lag wire.Lag) string {
	for _, s := range d.History {
		if age := d.now - s.Time; age <= time.Minute.Milliseconds() {
			return fmt.Sprintf(", and the lag went from %d to %d records in %s", s.Records, lag.Records, formatMillis(max(age, 0)))
		}
	}
	return ""
}

func (d *groupDiagnosis) member(id string) string {
	for _, m := range d.Members {
		if m.ID == id {
			return fmt.Sprintf("member %s (%s at %s)", cmp.Or(m.Instance, m.ID), m.Client, m.Host)
		}
	}
	return "no member yet"
}

// txn names the oldest transaction that matches.
func (d *groupDiagnosis) txn(matches func(wire.TxnDescription) bool) string {
	name, age := "an open transaction", int64(-1)
	for _, t := range d.txns {
		if matches(t) && t.AgeMillis > age {
			name, age = fmt.Sprintf("transaction %q, open for %s,", t.Producer.TxnID, formatMillis(t.AgeMillis)), t.AgeMillis
		}
	}
	return name
}
