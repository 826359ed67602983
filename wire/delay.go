package wire

import (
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

func (id *DelayID) append(dst []byte) []byte {
	return Append64(Append64(id.Target.append(dst), id.Due), id.Serial)
}

func (id *DelayID) decode(r *Reader) {
	id.Target.decode(r)
	id.Due, id.Serial = r.I64(), r.I64()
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

func (*DelayTime) least() int                 { return 9 }
func (t *DelayTime) append(dst []byte) []byte { return AppendBool(Append64(dst, t.Millis), t.Relative) }
func (t *DelayTime) decode(r *Reader)         { *t = DelayTime{r.I64(), r.Bool()} }

// A DelaySession makes a request to a delay coordinator safe to repeat. A session
// has one request at a time, each with a higher Sequence than the last.
type DelaySession struct {
	ID       UUID
	Sequence int64
}

// DelaySessionRetention is how long a coordinator remembers an idle session.
const DelaySessionRetention = 15 * time.Minute

func (s *DelaySession) append(dst []byte) []byte {
	return Append64(append(dst, s.ID[:]...), s.Sequence)
}
func (s *DelaySession) decode(r *Reader) { *s = DelaySession{r.UUID(), r.I64()} }

// ScheduleRequest stores records, all or none, for later release into the
// partition that their batch names. It goes to the delay coordinator of that
// partition, whose key is PartitionID.String.
type ScheduleRequest struct {
	Session DelaySession
	Txn     TxnProducer // TxnID is empty outside a transaction
	Times   []DelayTime // one per record
	Batch   Batch
}

// ScheduleResponse gives the ids: record i is due at Times[i].Due(Now) and has
// the serial First+i.
type ScheduleResponse struct{ Now, First int64 }

func (*ScheduleRequest) API() API  { return APISchedule }
func (*ScheduleResponse) API() API { return APISchedule }

func (m *ScheduleRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(appendSlice(m.Txn.append(m.Session.append(dst)), m.Times), m.Batch)
}

func (m *ScheduleRequest) Decode(r *Reader, _ Version) {
	m.Session.decode(r)
	m.Txn.decode(r)
	m.Times, m.Batch = readSlice(r, m.Times), readBatch(r)
}

func readBatch(r *Reader) Batch {
	b := r.Bytes()
	if len(b) < HeaderSize {
		r.Failf("batch of %d bytes", len(b))
	}
	return b
}

func (m *ScheduleResponse) AppendTo(dst []byte, _ Version) []byte {
	return Append64(Append64(dst, m.Now), m.First)
}

func (m *ScheduleResponse) Decode(r *Reader, _ Version) { m.Now, m.First = r.I64(), r.I64() }

// CancelDelayRequest removes a record whose release has not begun. Otherwise it
// fails with UNKNOWN_DELAY.
type CancelDelayRequest struct {
	Session DelaySession
	ID      DelayID
}

// CancelDelayResponse promises that the record is never released.
type CancelDelayResponse struct{}

func (*CancelDelayRequest) API() API  { return APICancelDelay }
func (*CancelDelayResponse) API() API { return APICancelDelay }

func (m *CancelDelayRequest) AppendTo(dst []byte, _ Version) []byte {
	return m.ID.append(m.Session.append(dst))
}

func (m *CancelDelayRequest) Decode(r *Reader, _ Version) {
	m.Session.decode(r)
	m.ID.decode(r)
}

func (*CancelDelayResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (*CancelDelayResponse) Decode(*Reader, Version)               {}

// ListDelaysRequest asks one coordinator shard what is pending.
type ListDelaysRequest struct {
	Shard int32
	Topic TopicID // 0: all
	Limit uint32  // of Records, at most MaxListedDelays
}

// ListDelaysResponse has every target with pending records, and the records due first.
type ListDelaysResponse struct {
	Targets []DelayTarget
	Records []PendingRecord
}

// A DelayTarget sums up what is pending for one partition.
type DelayTarget struct {
	ID      PartitionID
	Pending int64  // includes records that are being released
	Staged  int64  // further records in transactions that have not ended
	NextDue int64  // ms since the epoch; 0 if Pending is
	Blocked string // why the last attempt to release failed
}

// A PendingRecord describes a delayed record that can still be cancelled.
type PendingRecord struct {
	ID         DelayID
	Key        []byte // its first 128 bytes
	ValueBytes uint32
}

func (*ListDelaysRequest) API() API  { return APIListDelays }
func (*ListDelaysResponse) API() API { return APIListDelays }

func (m *ListDelaysRequest) AppendTo(dst []byte, _ Version) []byte {
	return Append32(Append64(Append32(dst, m.Shard), m.Topic), m.Limit)
}

func (m *ListDelaysRequest) Decode(r *Reader, _ Version) {
	if *m = (ListDelaysRequest{r.I32(), TopicID(r.U64()), r.U32()}); m.Limit > MaxListedDelays {
		r.Failf("a list of %d records, the limit is %d", m.Limit, MaxListedDelays)
	}
}

func (m *ListDelaysResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(appendSlice(dst, m.Targets), m.Records)
}

func (m *ListDelaysResponse) Decode(r *Reader, _ Version) {
	m.Targets, m.Records = readSlice(r, m.Targets), readSlice(r, m.Records)
}

func (*DelayTarget) least() int { return 37 }

func (t *DelayTarget) append(dst []byte) []byte {
	return AppendText(Append64(Append64(Append64(t.ID.append(dst), t.Pending), t.Staged), t.NextDue), t.Blocked)
}

func (t *DelayTarget) decode(r *Reader) {
	t.ID.decode(r)
	t.Pending, t.Staged, t.NextDue, t.Blocked = r.I64(), r.I64(), r.I64(), r.String()
}

func (*PendingRecord) least() int { return 33 }

func (p *PendingRecord) append(dst []byte) []byte {
	return Append32(AppendBytes(p.ID.append(dst), p.Key), p.ValueBytes)
}

func (p *PendingRecord) decode(r *Reader) {
	p.ID.decode(r)
	p.Key, p.ValueBytes = append([]byte(nil), r.Bytes()...), r.U32()
}

// ReleaseRequest is sent by a delay coordinator to the leader of a target. The
// batch is from ReleaseProducer and is appended with acks=all.
type ReleaseRequest struct {
	MinEpoch Epoch // an older leader may lack earlier releases, and must refuse
	Due      int64 // of the last record
	Batch    Batch
}

// ReleaseResponse gives the epoch of the leader that has replicated the batch.
type ReleaseResponse struct{ Epoch Epoch }

func (*ReleaseRequest) API() API  { return APIRelease }
func (*ReleaseResponse) API() API { return APIRelease }

func (m *ReleaseRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(Append64(Append32(dst, m.MinEpoch), m.Due), m.Batch)
}

func (m *ReleaseRequest) Decode(r *Reader, _ Version) {
	*m = ReleaseRequest{Epoch(r.I32()), r.I64(), readBatch(r)}
}

func (m *ReleaseResponse) AppendTo(dst []byte, _ Version) []byte { return Append32(dst, m.Epoch) }
func (m *ReleaseResponse) Decode(r *Reader, _ Version)           { m.Epoch = Epoch(r.I32()) }
