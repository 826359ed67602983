package clustersim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// An adminLedger lists the records that the clients of an admin have sent, and which of
// those the cluster still owes. Only a command that says so may drop one.
type adminLedger struct{ records []*owedRecord }

// An owedRecord has its number in the ledger in its value.
type owedRecord struct {
	number    int
	topic     string // to which it was sent
	partition int32
	offset    wire.Offset   // or -1 for a record that was scheduled directly
	ackedAt   time.Duration // or never
	time      int64         // its own, in Unix milliseconds
	original  int           // the number of the job of which it is a retry or a dead letter; else its own
	aborted   bool          // its transaction does not commit

	dropped  bool            // by a command
	erasing  bool            // an erasure names it
	erased   bool            // with a receipt, so that no reader may get it
	restored bool            // under another name, which no erasure of its topic reaches
	trashed  map[string]bool // the topics in the trash, whose purge would drop it

	due   int64 // of a time-out, in Unix milliseconds; else 0
	taken bool  // a time-out has certainly left the delay topic

	rejected bool // a worker has rejected the job
	finished bool // a worker has accepted the job, or the admin has read its dead letter
}

func (l *adminLedger) add(topic string, partition int32) *owedRecord {
	r := &owedRecord{number: len(l.records), original: len(l.records), topic: topic, partition: partition, offset: -1, ackedAt: never, trashed: map[string]bool{}}
	l.records = append(l.records, r)
	return r
}

// addCopy adds a retry or a dead letter of a job. It has a value of its own, and goes with the job's erasure.
func (l *adminLedger) addCopy(topic string, of *owedRecord) *owedRecord {
	r := l.add(topic, of.partition)
	r.original, r.dropped = of.original, l.records[of.original].erasing
	return r
}

// withCopies returns the records that have some numbers, and their copies.
func (l *adminLedger) withCopies(numbers ...int) []*owedRecord {
	return slices.DeleteFunc(slices.Clone(l.records), func(r *owedRecord) bool { return !slices.Contains(numbers, r.original) })
}

// find returns the record with a value, or nil.
func (l *adminLedger) find(value []byte) *owedRecord {
	if n, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(string(value), "<owed "), ">")); err == nil && n < len(l.records) {
		return l.records[n]
	}
	return nil
}

func (r *owedRecord) value() []byte { return fmt.Appendf(nil, "<owed %d>", r.number) }

func (r *owedRecord) jobKey() []byte { return fmt.Append(nil, "order-", r.number%29) }

func (r *owedRecord) String() string {
	return fmt.Sprintf("record %d, which %s/%d acknowledged at %v with offset %d", r.number, r.topic, r.partition, r.ackedAt, r.offset)
}

func (r *owedRecord) owed() bool { return r.ackedAt != never && !r.dropped && len(r.trashed) == 0 }

func (r *owedRecord) isJob() bool { return r.topic == queueTopic || r.topic == retryTopic }

// destination returns the topic in which a reader finds the record.
func (r *owedRecord) destination() string {
	if r.topic == delayTopic {
		return targetTopic
	}
	return r.topic
}

// mayBeIn reports whether the deletion of a topic may take the record with it.
func (r *owedRecord) mayBeIn(topic string) bool {
	switch topic {
	case delayTopic:
		return r.topic == delayTopic && !r.taken
	case letterTopic:
		return r.rejected
	case queueTopic:
		return r.isJob()
	}
	return r.destination() == topic
}

// noteTaken follows the time up to which the delay coordinators have taken all records.
func (l *adminLedger) noteTaken(until time.Duration) {
	for _, r := range l.records {
		r.taken = r.taken || r.topic == delayTopic && r.ackedAt < until
	}
}

func (l *adminLedger) trash(topic string) {
	for _, r := range l.records {
		if r.mayBeIn(topic) {
			r.trashed[topic] = true
		}
	}
}

func (l *adminLedger) undelete(topic string) {
	for _, r := range l.records {
		delete(r.trashed, topic)
	}
}

func (l *adminLedger) purge(topic string) {
	for _, r := range l.records {
		r.dropped = r.dropped || r.trashed[topic]
	}
}

// trim follows a trim that had ended by now, in Unix milliseconds.
func (l *adminLedger) trim(topic string, partition int32, before wire.Offset, now int64) {
	for _, r := range l.records {
		switch {
		case !r.mayBeIn(topic):
		case topic == letterTopic:
			r.dropped = true
		case r.partition != partition:
		case r.due != 0 && topic == targetTopic:
			r.dropped = r.dropped || r.due <= now
		case r.topic == topic && r.offset < before: // also one whose acknowledgement is on its way
			r.dropped = true
		}
	}
}

// copyFor returns the ledger of a backup that has all records which were acknowledged before a time.
// A standby has a time-out only once that has left the delay topic.
func (l *adminLedger) copyFor(before time.Duration, ofStandby bool) *adminLedger {
	copied := new(adminLedger)
	for _, r := range l.records {
		c := *r
		c.dropped, c.trashed = !r.owed() || r.ackedAt >= before || ofStandby && r.mayBeIn(delayTopic), map[string]bool{}
		copied.records = append(copied.records, &c)
	}
	return copied
}
