package wire

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Limits of delayed delivery, all inclusive.
const (
	MaxDelay           = 366 * 24 * time.Hour
	MaxScheduleRecords = 1 << 14  // per request
	MaxScheduleBytes   = 12 << 20 // of a request's records, uncompressed
	MaxListedDelays    = 10_000
)

// A DelayID identifies a delayed record. Records of one target partition are
// released in the order of Due, then Serial.
type DelayID struct {
	Target PartitionID
	Due    int64 // ms since the epoch
	Serial int64
}

// String returns a short form that ParseDelayID reads.
func (id DelayID) String() string {
	var b []byte
	for _, n := range [...]uint64{uint64(id.Target.Topic), uint64(id.Target.Partition), uint64(id.Due), uint64(id.Serial)} {
		b = strconv.AppendUint(append(b, '-'), n, 36)
	}
	return string(b[1:])
}

// Compare orders records by their due times, and those of one target as they are released.
func (id DelayID) Compare(other DelayID) int {
	return cmp.Or(cmp.Compare(id.Due, other.Due), cmp.Compare(id.Serial, other.Serial),
		cmp.Compare(id.Target.Topic, other.Target.Topic), cmp.Compare(id.Target.Partition, other.Target.Partition))
}

// ParseDelayID reads the result of DelayID.String.
func ParseDelayID(s string) (DelayID, error) {
	var n [4]uint64
	for i, part := range strings.SplitN(s, "-", len(n)) {
		n[i], _ = strconv.ParseUint(part, 36, 64) // a bad number fails the comparison below
	}
	id := DelayID{PartitionID{TopicID(n[0]), int32(n[1])}, int64(n[2]), int64(n[3])}
	if !strings.EqualFold(id.String(), s) {
		return DelayID{}, fmt.Errorf("%.80q is not the id of a delayed record, such as 1u63xk0c9qz7o-0-mywpiww0-cn4", s)
	}
	return id, nil
}

// A DelayTime says when a record is due.
type DelayTime struct {
	Millis   int64 // since the epoch, or since the coordinator took the request
	Relative bool
}

// Due returns the time in ms since the epoch, for a request taken at now.
func (t DelayTime) Due(now int64) int64 {
	if t.Relative {
		return now + t.Millis
	}
	return t.Millis
}

// A DelaySession makes a request to a delay coordinator safe to repeat. A session
// has one request at a time, each with a higher Sequence than the last.
type DelaySession struct {
	ID       UUID
	Sequence int64
}

// DelaySessionRetention is how long a coordinator remembers an idle session.
const DelaySessionRetention = 15 * time.Minute

// ScheduleRequest stores records, all or none, for later release into the
// partition that their batch names. It goes to the delay coordinator of that
// partition, whose key is PartitionID.String.
//
//wire:api 39 memory=4
type ScheduleRequest struct {
	Session DelaySession
	Txn     TxnProducer // TxnID is empty outside a transaction
	Times   []DelayTime // one per record
	Batch   Batch
}

// ScheduleResponse gives the ids: record i is due at Times[i].Due(Now) and has
// the serial First+i.
type ScheduleResponse struct{ Now, First int64 }

// CancelDelayRequest removes a record whose release has not begun. Otherwise it
// fails with UNKNOWN_DELAY.
//
//wire:api 40 memory=1
type CancelDelayRequest struct {
	Session DelaySession
	ID      DelayID
}

// CancelDelayResponse promises that the record is never released.
type CancelDelayResponse struct{}

// ListDelaysRequest asks one coordinator shard what is pending.
//
//wire:api 41 versions=0-3 memory=4
//wire:since 1 Search From
//wire:since 2 Whole
//wire:since 3 After
//wire:default Search nil
//wire:custom Search (as the filter of Fetch)
type ListDelaysRequest struct {
	Shard int32
	Topic TopicID // 0: all
	Limit uint32  // of Records, at most MaxListedDelays

	// Search, from version 1, asks instead for the records of Topic that match. The coordinator
	// responds after a bounded amount of work, or with the page that reaches Limit.
	Search *Filter
	From   Offset // 0, or the Next of the previous response
	Whole  bool   // a search, also without a condition, for records that are not cut

	After DelayID // Records are those that follow it, by DelayID.Compare; it need not be pending
}

func appendSearch(dst []byte, f *Filter) []byte {
	if f == nil {
		f = new(Filter)
	}
	return appendFilter(dst, *f)
}

func readSearch(r *Reader) *Filter {
	if f := readFilter(r); !f.IsZero() {
		return &f
	}
	return nil
}

func (m *ListDelaysRequest) check(r *Reader) {
	if m.Whole && m.Search == nil {
		m.Search = new(Filter)
	}
	if m.Limit > MaxListedDelays {
		r.Failf("a list of %d records, the limit is %d", m.Limit, MaxListedDelays)
	}
}

// ListDelaysResponse has every target with pending records, and the records due first.
//
//wire:since 1 Matches Next End Unreadable
//wire:since 2 Matches[].Headers Whole
//wire:since 3 Paged
type ListDelaysResponse struct {
	Targets []DelayTarget
	Records []PendingRecord

	// These answer a Search, which is finished when Next is End. It misses no record that
	// stays pending, but finds one again if the coordinator has moved it in between.
	Matches    []DelayMatch
	Next, End  Offset // in the shard's log
	Unreadable int64  // records that were skipped because of damage
	Whole      bool   // as in the request, unless the broker is too old for that

	Paged bool // Records are the first that follow After; false if the broker is too old, or After is too far in
}

// A DelayMatch is a delayed record that a search has found.
//
//wire:copy Key Value
//wire:custom History (as the filter of Fetch, without a key)
//wire:custom Headers [](key bytes, hasValue bool, value bytes if so)
type DelayMatch struct {
	ID                   DelayID
	Staged               bool     // its transaction is open
	Key, Value           []byte   // the first KiB of each, unless the search is for whole records
	KeyBytes, ValueBytes int32    // their whole lengths; -1: null
	History              []Header // those that a handler adds to a retry; at most 16
	Headers              []Header // only of whole records
}

// Record returns the content of a whole match. Its offset is -1.
func (m *DelayMatch) Record() Record {
	field := func(b []byte, size int32) []byte {
		switch {
		case size < 0:
			return nil
		case size == 0:
			return []byte{}
		}
		return b
	}
	return Record{Offset: -1, Key: field(m.Key, m.KeyBytes), Value: field(m.Value, m.ValueBytes), Headers: m.Headers}
}

func appendHistory(dst []byte, h []Header) []byte { return appendFilter(dst, Filter{Headers: h}) }

func readHistory(r *Reader) []Header { return readFilter(r).Headers }

// A DelayTarget sums up what is pending for one partition.
//
//wire:text Blocked
type DelayTarget struct {
	ID      PartitionID
	Pending int64  // includes records that are being released
	Staged  int64  // further records in transactions that have not ended
	NextDue int64  // ms since the epoch; 0 if Pending is
	Blocked string // why the last attempt to release failed
}

// A PendingRecord describes a delayed record that can still be cancelled.
//
//wire:copy Key
type PendingRecord struct {
	ID         DelayID
	Key        []byte // its first 128 bytes
	ValueBytes uint32
}

// A UserDelaysRequest asks the leader of a delay shard how many of its records will be delivered with a user's rights.
//
//wire:api 97
type UserDelaysRequest struct {
	Shard int32
	User  string
}

// A UserDelaysResponse counts the records of open transactions too.
type UserDelaysResponse struct {
	Pending int64
}
