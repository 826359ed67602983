package groupwhy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// stalledAfter is the time without a commit, while records wait, that counts as a stall.
const stalledAfter = 30 * time.Second

// A Reason is one thing that holds a group up, or that the group holds up.
type Reason struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
}

// Facts are what is known of a group. Only Group and Now are required.
type Facts struct {
	Group    *wire.GroupDescription
	Now      int64                 // Unix milliseconds
	Txns     []wire.TxnDescription // the open ones; see NeedsTxns
	Details  manageapi.Details     // of a share group
	Letters  map[manageapi.WaitingKey]Letter
	Backlogs []wire.BacklogWarning // of its Topics
}

// A Letter is the dead letter that a key waits behind.
type Letter struct {
	Key    []byte
	Reason string
}

// NeedsTxns reports whether a reason may name a transaction.
func (f Facts) NeedsTxns() bool {
	return slices.ContainsFunc(f.Group.Partitions, func(p wire.GroupPartition) bool { return p.Stable < p.End || p.Pending != wire.NoProducer })
}

// Topics returns those in which the group may have a backlog.
func (f Facts) Topics() (names []string) {
	for _, p := range f.Group.Partitions {
		if p.Topic != "" {
			names = append(names, p.Topic)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Reasons returns the most fundamental first, and never nil.
func (f Facts) Reasons() []Reason {
	d := diagnosis{GroupDescription: f.Group, txns: f.Txns, now: f.Now, reasons: []Reason{}}
	if d.isShare() {
		d.diagnoseShares(&f.Details, f.Letters)
	} else {
		d.diagnose()
	}
	for _, w := range f.Backlogs {
		if w.Group == d.Name {
			d.add(w.Kind, "%s", w.Message)
		}
	}
	return d.reasons
}

// FormatMillis writes a duration for people.
func FormatMillis(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	if d >= 10*time.Second {
		d = d.Round(time.Second)
	}
	return d.String()
}

func partitionName(topic string, n int32) string { return fmt.Sprintf("%s/%d", topic, n) }

type diagnosis struct {
	*wire.GroupDescription
	txns    []wire.TxnDescription
	now     int64
	reasons []Reason
}

func (d *diagnosis) isShare() bool { return d.ProtocolType == kafkagroup.ShareType }

func (d *diagnosis) add(kind, format string, args ...any) {
	d.reasons = append(d.reasons, Reason{kind, fmt.Sprintf(format, args...)})
}

func (d *diagnosis) diagnose() {
	d.checkMembers()
	if n := len(d.Rebalances); n >= 10 && len(d.Members) > 0 && d.now-d.Rebalances[0].Time < (5*time.Minute).Milliseconds() {
		d.add("churn", "%d rebalances in %s, the last because %s", n, FormatMillis(d.now-d.Rebalances[0].Time), d.Rebalances[n-1].Cause)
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
func (d *diagnosis) byLag() []wire.GroupPartition {
	partitions := slices.Clone(d.Partitions)
	slices.SortStableFunc(partitions, func(a, b wire.GroupPartition) int { return cmp.Compare(b.Records, a.Records) })
	return partitions
}

func (d *diagnosis) checkMembers() {
	if len(d.Members) == 0 {
		d.add("no_members", "the group has no members, so nothing is consumed")
	}
	seen := map[string]bool{}
	for _, p := range d.Partitions {
		seen[p.Topic] = true
	}
	for _, m := range d.Members {
		if m.Overdue && d.isShare() {
			d.add("silent_member", "%s has sent no heartbeat for %s; other members get its records once their locks expire", d.member(m.ID), FormatMillis(m.SilentMillis))
		} else if m.Overdue {
			d.add("silent_member", "%s has sent no heartbeat for %s; it keeps its partitions until its session expires or `group evict` removes it", d.member(m.ID), FormatMillis(m.SilentMillis))
		}
		if m.Blocking && !d.isShare() {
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

func (d *diagnosis) checkPartition(p wire.GroupPartition) {
	name := partitionName(p.Topic, p.ID.Partition)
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
		d.add("retries", "%d records wait for a retry in %s, the oldest for %s", p.Records, name, FormatMillis(p.Millis))
	case p.Member == "" && d.State == wire.GroupStable:
		d.add("unassigned", "no member reads %s, which has a lag of %d records; `group delete --topic` drops unused offsets", name, p.Records)
	case p.Member != "" && idle > stalledAfter.Milliseconds():
		const format = "%s has not committed %s for %s; it is stuck at or after offset %d%s"
		d.add("stalled", format, d.member(p.Member), name, FormatMillis(idle), max(p.Offset, p.Start), d.otherCause(p))
	}
}

// otherCause names what else than a stuck member can keep a partition's offset where it is.
func (d *diagnosis) otherCause(p wire.GroupPartition) string {
	olderLags := func(o wire.GroupPartition) bool {
		return o.Topic == p.Topic && o.Records > 0 && o.Millis > p.Millis
	}
	switch native := d.ProtocolType == wire.NativeProtocol; {
	case !native && p.Offset < 0:
		return ", unless it started at the end and has had no record since; without an offset, the lag counts from the log start"
	case native && slices.ContainsFunc(d.Partitions, olderLags):
		return ", unless partitions were added and it waits for the group to finish older records in other partitions"
	}
	return ""
}

// trend compares the lag with that of up to a minute ago.
func (d *diagnosis) trend(lag wire.Lag) string {
	for _, s := range d.History {
		if age := d.now - s.Time; age <= time.Minute.Milliseconds() {
			return fmt.Sprintf(", and the lag went from %d to %d records in %s", s.Records, lag.Records, FormatMillis(max(age, 0)))
		}
	}
	return ""
}

func (d *diagnosis) member(id string) string {
	for _, m := range d.Members {
		if m.ID == id {
			return fmt.Sprintf("member %s (%s at %s)", cmp.Or(m.Instance, m.ID), m.Client, m.Host)
		}
	}
	return "no member yet"
}

// txn names the oldest transaction that matches.
func (d *diagnosis) txn(matches func(wire.TxnDescription) bool) string {
	name, age := "an open transaction", int64(-1)
	for _, t := range d.txns {
		if matches(t) && t.AgeMillis > age {
			name, age = fmt.Sprintf("transaction %q, open for %s,", t.Producer.TxnID, FormatMillis(t.AgeMillis)), t.AgeMillis
		}
	}
	return name
}
