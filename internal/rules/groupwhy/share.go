package groupwhy

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// diagnoseShares is diagnose for a share group, whose partitions have no owners and no rebalances.
func (d *diagnosis) diagnoseShares(details *manageapi.Details, letters map[manageapi.WaitingKey]Letter) {
	d.checkMembers()
	shares := map[string]manageapi.SharePartition{}
	for _, s := range details.Shares {
		shares[partitionName(s.Topic, s.Partition)] = s
	}
	shareOf := func(p wire.GroupPartition) manageapi.SharePartition {
		return shares[partitionName(p.Topic, p.ID.Partition)]
	}
	partitions := d.byLag()
	for _, p := range partitions {
		d.checkSharedLog(p, shareOf(p), details.ReadCommitted)
		d.checkShareState(shareOf(p))
	}
	for _, k := range details.Waiting {
		key, reason := "a key", ""
		if l, found := letters[k]; found {
			key, reason = fmt.Sprintf("key %.200q", l.Key), fmt.Sprintf(": %.200q", l.Reason)
		}
		unit := "records"
		if k.Records == 1 {
			unit = "record"
		}
		d.add("waiting_key", "%s waits with %d %s behind the dead letter of offset %d of %s/%d%s", key, k.Records, unit, k.Offset, k.Topic, k.Partition, reason)
	}
	if lag, _ := d.Lag(); len(d.reasons) == 0 && lag.Records > 0 {
		worst := partitions[0]
		d.add("backlog", "nothing is blocked%s; %s/%d has the most, %d records, of which members hold %d",
			d.trend(lag), worst.Topic, worst.ID.Partition, worst.Records, shareOf(worst).Locked)
	}
}

func (d *diagnosis) checkSharedLog(p wire.GroupPartition, s manageapi.SharePartition, readCommitted bool) {
	name := partitionName(p.Topic, p.ID.Partition)
	subscribes := func(m wire.MemberDescription) bool { return slices.Contains(m.Topics, p.Topic) }
	switch idle := min(d.now-p.CommitTime, p.Millis); {
	case p.Code != wire.CodeOK:
		d.add("unavailable", "%s is unavailable: %v", name, p.Code)
	case p.Offset > p.End:
		d.add("out_of_range", "the offset %d of %s is beyond the log, which ends at %d; move it with `group seek`", p.Offset, name, p.End)
	case p.Offset >= 0 && p.Offset < p.Start:
		d.add("out_of_range", "%s has deleted its records below offset %d, but the group had only reached %d; it continues with those that are left",
			name, p.Start, p.Offset)
	case readCommitted && p.Stable < p.End:
		txn := d.txn(func(t wire.TxnDescription) bool { return slices.Contains(t.Partitions, p.ID) })
		d.add("transaction", "%s holds read-committed consumers of %s at offset %d", txn, name, p.Stable)
	case p.Records <= s.Waiting || s.WaitingFull || len(d.Members) == 0:
	case wire.IsRetryTopic(p.Topic):
		d.add("retries", "%d redriven records wait in %s, the oldest for %s", p.Records, name, FormatMillis(p.Millis))
	case !slices.ContainsFunc(d.Members, subscribes):
		d.add("unassigned", "no member subscribes to %s, whose partition %d has a lag of %d records; `group delete --topic` drops unused offsets",
			p.Topic, p.ID.Partition, p.Records)
	case s.AwaitsOlder:
		d.add("added_partitions", "%s keeps keys in order by waiting until the group has read the older partitions up to where partitions were added", name)
	case idle > stalledAfter.Milliseconds() && s.BackingOff == 0:
		d.add("stalled", "no record of %s has been handed out or finished for %s; members hold %d of its %d records, and the first is at offset %d",
			name, FormatMillis(idle), s.Locked, p.Records, max(p.Offset, p.Start))
	}
}

func (d *diagnosis) checkShareState(s manageapi.SharePartition) {
	name := partitionName(s.Topic, s.Partition)
	if s.WaitingFull {
		d.add("window_full", "%s has as many keys behind dead letters as a partition can have, so all later records wait", name)
	} else if s.WindowFull {
		d.add("window_full", "%s has as many unfinished records as share.partition.max.record.locks allows, so later ones wait", name)
	}
	if s.MostDeliveries > 1 {
		d.add("redelivery", "the record at offset %d of %s has been delivered %d times", s.MostDelivered, name, s.MostDeliveries)
	}
	if s.BackingOff > 0 {
		d.add("backoff", "%d released records of %s back off; the first is due in %s", s.BackingOff, name, FormatMillis(s.BackoffMillis))
	}
	if s.Parked > 0 {
		d.add("parked_keys", "%d records of %s wait for earlier records of their key; keys that are parked: %d", s.Parked, name, s.ParkedKeys)
	}
	if s.WaitingKeys > 0 {
		d.add("waiting_keys", "keys of %s that wait behind dead letters: %d, with %d records; `dlq redrive` or `dlq discard` lets them go on",
			name, s.WaitingKeys, s.Waiting)
	}
	if s.DeadLettering > 0 {
		d.add("dead_letters", "%d records of %s wait to be written to %s; if that lasts, see `teralog cluster health`",
			s.DeadLettering, name, wire.DeadLetterTopic(d.Name))
	}
}
