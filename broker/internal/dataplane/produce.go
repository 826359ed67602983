package dataplane

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// maxBatches bounds the batches of one produce request.
const maxBatches = 1 << 14

// A Produce is a request to append batches. It belongs to the plane until Done
// is called and may then be reused, which avoids allocations.
type Produce struct {
	Caller  *admission.Caller
	Stream  *Stream // orders a connection's requests; nil: no order
	Acks    int8
	Timeout time.Duration // 0: none
	Batches []wire.Batch  // each names its partition, and is compressed and stamped in place, or replaced until Done
	Body    *mem.Buf      // holds Batches and is retained as needed; may be nil

	Routing []int32 // as in wire.ProduceRequest
	MinTime int64   // as in repl.Write

	Rules storage.Rules // apply to every batch
	TxnID string        // of transactional batches
	Kafka KafkaRules    // zero unless the request is from the Kafka listener

	Validated bool // the listener has already checked the batches, their sizes and their records
	Timed     bool // the request is sampled for latency metrics
	// Defer, if set, may postpone an append until the listener has submitted
	// its other buffered requests. It is called only within Plane.Produce.
	Defer func(rpc.Later)
	// Done receives nil if Results is valid. An error means that nothing was appended.
	Done func(error)

	Results []wire.ProduceResult // one per batch
	// AckedBy is the partition inside whose event loop Done runs, or nil if that is not known.
	AckedBy *repl.Partition

	plane      *Plane
	began      mem.Now
	entries    []*entry      // admitted batches; spare ones lie beyond the length
	writes     []repl.Write  // parallel to entries
	audit      *produceAudit // nil unless a topic is audited
	charged    int64         // bytes taken from the memory budget
	reserved   Reservation   // for decompression, and for converted batches
	space      int64         // bytes of reserved that converted batches may keep
	grown      int64         // bytes that those of entries keep
	later      []*entry      // they wait for the acks of entries, to reuse space
	pending    atomic.Int32  // unfinished writes, plus one while they are dispatched
	decoder    wire.Decoder
	onValidate func()   // bound once
	next       *Produce // in Stream
	ready      bool     // in Stream
}

// KafkaRules is the part of a Produce that only the Kafka listener uses.
type KafkaRules struct {
	TxnV1 bool // the client adds partitions to its transaction itself
	// NameOriginals gives a SEQUENCE_REUSED result the Base of the batch with the same sequences, if there is one.
	// The listener must then compare their records, which a leader may have compressed or converted.
	NameOriginals bool
	// AnySequence, if not nil, sets that rule for each batch separately.
	AnySequence []bool

	// These list the batches that have passed AdmitBacklog and AdmitLoad, ascending.
	backlogAdmitted, loadAdmitted []int
}

// Reset prepares k for the next request, and keeps its memory.
func (k *KafkaRules) Reset() {
	*k = KafkaRules{AnySequence: k.AnySequence[:0], backlogAdmitted: k.backlogAdmitted[:0], loadAdmitted: k.loadAdmitted[:0]}
}

// An entry is one admitted batch.
type entry struct {
	request        *Produce
	index          int // in Batches and Results
	topic          *coord.Topic
	trace          *writeTrace // nil unless sampled
	unchecked      bool        // its compressed records await validation
	compressible   bool        // this or another leader may have compressed it, in any attempt
	unconverted    bool        // a worker has yet to apply compression.type
	sentCRC        uint32      // of its records as they arrived
	sentLength     int         // likewise, in bytes once decompressed
	sent           wire.Batch  // nil unless a larger batch has replaced it
	partition      *repl.Partition
	fence          routingFence
	refusal        error                         // see storage.Rules.Refusal
	bytes, records int64                         // the batch may be freed before its ack
	at             storage.Appended              // see repl.Write.At
	stored         bool                          // it was acknowledged
	audit          *batchAudit                   // nil unless the topic is audited
	done           func(storage.Appended, error) // finish, bound once
}

// Produce checks the batches of p and appends those that pass.
func (d *Plane) Produce(p *Produce) {
	n := len(p.Batches)
	if n == 0 || n > maxBatches {
		p.Done(wire.Errorf(wire.CodeInvalidRequest, "%d batches; a request holds 1 to %d", n, maxBatches))
		return
	}
	p.plane, p.began, p.charged = d, d.Now(), 0
	p.Results = slices.Grow(p.Results[:0], n)[:n]
	image := d.Image()
	var run topicRun
	for i := range p.Batches {
		p.Results[i] = wire.ProduceResult{Base: -1, AppendTime: -1, LogStart: -1, Epoch: wire.NoEpoch}
		if err := p.admit(image, &run, i); err != nil {
			p.reject(i, err)
		}
	}
	// Batches stay charged until their ack. Otherwise the queues of thousands
	// of partitions could fill without bound behind a stalled disk.
	if !d.Memory.TryTake(p.charged) {
		d.Admission.Refused(p.Caller, errMemory)
		p.complete(errMemory)
		return
	}
	p.announce()
	if p.Stream.idle() && !p.needsWorker() && p.audit.pendingAnnouncement() == nil {
		p.dispatch(p.Defer)
		return
	}
	p.retain()
	if p.Stream == nil {
		p.Stream = new(Stream)
	}
	p.Stream.add(p)
	p.reserve()
}

// admit adds an entry for batch i, or returns a definite error.
func (p *Produce) admit(image *coord.Image, run *topicRun, i int) error {
	d, batch := p.plane, p.Batches[i]
	id := wire.PartitionID{Topic: batch.Topic(), Partition: batch.Partition()}
	err := run.enter(d, p.Caller, d.Rights.Produce, image, id)
	topic, quota := run.topic, run.quota
	if err == nil && batch.Transactional() {
		err = p.Caller.Authorize(d.Rights.Transact, wire.ResourceTxnID, p.TxnID)
	}
	// Damage is reported first: a batch damaged in transit may name any topic.
	if err := cmp.Or(p.verify(batch, topic), err); err != nil {
		return err
	}
	if producer, _, _ := batch.Producer(); producer == wire.ReleaseProducer && p.Caller != nil {
		return wire.Errorf(wire.CodeInvalidBatch, "producer id %d is reserved for delayed records", producer)
	}
	partition, err := d.Leader(id)
	if err != nil {
		return err
	}
	fence, err := p.checkRouting(image, i, topic, partition)
	if err != nil {
		return err
	}
	if err := d.Admission.CheckDisk(partition.Dir(), admission.Refuse); err != nil {
		return err
	}
	if _, admitted := slices.BinarySearch(p.Kafka.loadAdmitted, i); !admitted {
		if err := d.checkLoad(p.Caller, topic, partition, quota, p.began); err != nil {
			return err
		}
	}
	refusal := p.checkStored(run, partition, i)
	if refusal == nil { // the topic's consumers need the same quota to catch up
		quota.Charge(p.began, int64(len(batch)), 1)
	} else if mem.Mutant("backlog refuses a duplicate") {
		return refusal
	}
	e := p.addEntry()
	e.fence, e.refusal = fence, refusal
	e.index, e.partition, e.bytes, e.records = i, partition, int64(len(batch)), int64(batch.Count())
	e.topic, e.unchecked = topic, p.validates(topic) && compressed(batch)
	e.planCompression(batch)
	p.charged += e.bytes
	return nil
}

// checkLoad applies the limits that ease by themselves. A success may use up a probe of the partition's breakers.
func (d *Plane) checkLoad(who *admission.Caller, topic *coord.Topic, partition *repl.Partition, quota *admission.Quota, now mem.Now) error {
	if err := cmp.Or(d.Admission.CheckPriority(who, topic, now), quota.Check(now, true)); err != nil {
		return err
	}
	return partition.Admit(now)
}

// AdmitLoad applies the limits on brief overload to p.Batches[i] ahead of Produce, so that the
// listener can wait and call it again. p.Caller may write the batch's topic.
func (d *Plane) AdmitLoad(p *Produce, i int) error {
	b := p.Batches[i]
	topic := d.Image().TopicByID(b.Topic())
	partition, err := d.Leader(wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()})
	if err != nil || topic == nil {
		return nil // Produce decides
	}
	if err := d.CheckAudit(p.Caller, wire.OpWrite, topic); err != nil {
		return err
	}
	if err := d.checkLoad(p.Caller, topic, partition, d.Admission.TopicQuota(p.Caller, topic), d.Now()); err != nil {
		return err
	}
	p.Kafka.loadAdmitted = append(p.Kafka.loadAdmitted, i)
	return nil
}

// checkStored applies the limits on what clients have stored, and on the audit trail. Such a refusal can outlast a
// producer's delivery timeout, so it is left to the partition, which still acknowledges a retry
// of a batch that it has. Its code is not QUOTA, for which a Kafka client pauses all its topics.
func (p *Produce) checkStored(run *topicRun, partition *repl.Partition, i int) error {
	if p.Caller == nil || run.audit != nil {
		return run.audit
	}
	topic := run.topic
	batch, retries := p.Batches[i], p.Acks != wire.AcksNone
	_, admitted := slices.BinarySearch(p.Kafka.backlogAdmitted, i)
	if topic.Config.BacklogBytes > 0 && p.plane.CheckBacklog != nil && !admitted {
		if err := p.plane.CheckBacklog(topic, partition, batch, int64(len(batch)), retries, p.began); err != nil {
			return err
		}
	}
	return p.plane.CheckTenant(topic, batch, false, retries)
}

// AdmitBacklog applies backlog.bytes to p.Batches[first:end] together, ahead of Produce, so that the
// listener can wait and call it again. They are of one topic, which p.Caller may write.
func (d *Plane) AdmitBacklog(p *Produce, first, end int) error {
	b := p.Batches[first]
	topic := d.Image().TopicByID(b.Topic())
	partition, err := d.Leader(wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()})
	if err != nil || topic == nil || topic.Config.BacklogBytes == 0 || d.CheckBacklog == nil {
		return nil // Produce decides
	}
	var bytes int64
	for _, b := range p.Batches[first:end] {
		bytes += int64(len(b))
	}
	if err := d.CheckBacklog(topic, partition, b, bytes, true, d.Now()); err != nil {
		return err
	}
	for i := first; i < end; i++ {
		p.Kafka.backlogAdmitted = append(p.Kafka.backlogAdmitted, i)
	}
	return nil
}

func (p *Produce) addEntry() *entry {
	n := len(p.entries)
	p.entries = slices.Grow(p.entries, 1)[:n+1]
	if p.entries[n] == nil {
		e := &entry{request: p}
		e.done = e.finish
		p.entries[n] = e
	}
	return p.entries[n]
}

func (p *Produce) retain() *mem.Buf {
	if p.Body == nil {
		return nil
	}
	return p.Body.Retain()
}

// dispatch hands the entries to their partitions, one call per partition.
func (p *Produce) dispatch(postpone func(rpc.Later)) {
	slices.SortStableFunc(p.entries, func(a, b *entry) int {
		x, y := a.partition.ID(), b.partition.ID()
		return cmp.Or(cmp.Compare(x.Topic, y.Topic), cmp.Compare(x.Partition, y.Partition))
	})
	if p.Timed {
		p.plane.verify.Record(p.plane.Now().Mono - p.began.Mono)
	}
	deadline := p.deadline()
	for _, e := range p.entries {
		rules := p.Rules
		rules.Refusal = e.refusal
		if p.Kafka.AnySequence != nil {
			rules.AnySequence = p.Kafka.AnySequence[e.index]
		}
		e.at.First = -1
		p.writes = append(p.writes, repl.Write{
			Batch: p.Batches[e.index], Acks: p.Acks, Rules: rules, Deadline: deadline, Since: p.began.Mono, Body: p.retain(),
			MinTime: p.MinTime, At: &e.at, Repeats: &p.Results[e.index].Repeats, Done: e.done,
		})
		w := &p.writes[len(p.writes)-1]
		e.fence.applyTo(w)
		if e.audit != nil {
			e.audit.dispatch(w)
		}
	}
	p.startTrace()
	p.pending.Store(int32(len(p.entries)) + 1)
	for from, to := 0, 0; from < len(p.entries); from = to {
		partition := p.entries[from].partition
		for to < len(p.entries) && p.entries[to].partition == partition {
			to++
		}
		p.append(p.entries[from].topic, partition, p.writes[from:to:to], postpone)
	}
	p.finishOne(nil)
}

// deadline is repl.Write.Deadline.
func (p *Produce) deadline() time.Duration {
	if p.Timeout <= 0 {
		return 0
	}
	return p.began.Mono + p.Timeout
}

func (p *Produce) append(topic *coord.Topic, partition *repl.Partition, writes []repl.Write, postpone func(rpc.Later)) {
	switch {
	case p.plane.Transactional != nil && slices.ContainsFunc(writes, func(w repl.Write) bool { return w.Batch.Transactional() }) &&
		p.plane.Transactional(p, partition, writes):
	case p.plane.Dedup.Take(topic, partition, writes, postpone):
	case !partition.Produce(writes):
	case postpone != nil:
		postpone(partition)
	default:
		partition.Enter(false)
		partition.Leave()
	}
}

// reusedSequences is storage's error for other bytes under exactly the sequences of a stored batch.
type reusedSequences interface {
	error
	Original() wire.Offset
}

func (p *Produce) reject(i int, err error) {
	p.plane.Admission.Refused(p.Caller, err)
	r := &p.Results[i]
	r.Code, r.Message = wire.CodeOf(err), err.Error()
	if c, ok := errors.AsType[*storage.Conflict](err); ok {
		r.Base = c.End
	}
	if e, ok := errors.AsType[reusedSequences](err); ok && p.Kafka.NameOriginals {
		r.Base = e.Original()
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		r.Message = e.Message
		r.RetryAfterMillis = uint32((e.RetryAfter + time.Millisecond - 1).Milliseconds())
	}
}

func (e *entry) finish(at storage.Appended, err error) {
	if err != nil && e.maybeCompareOriginal(err) {
		return
	}
	p := e.request
	var ackedBy *repl.Partition
	if err == nil && e.refusal == errAuditBehind {
		err = ErrRetryUnrecorded
	}
	if err != nil {
		p.reject(e.index, err)
		if errors.Is(err, e.refusal) { // this tells it from any other BUSY
			p.Results[e.index].LogStart = p.plane.View(e.partition).Start
		}
	} else {
		ackedBy = e.partition
		v, r := p.plane.View(e.partition), &p.Results[e.index]
		r.Base, r.AppendTime, r.LogStart, r.Epoch = at.First, at.Time, v.Start, v.Epoch
		e.stored = true
	}
	if e.audit != nil {
		e.audit.finish(err)
	}
	if e.trace != nil {
		e.exportTrace()
	}
	p.finishOne(ackedBy)
}

func (p *Produce) finishOne(ackedBy *repl.Partition) {
	if p.pending.Add(-1) != 0 {
		return
	}
	p.countStored()
	if len(p.later) > 0 {
		p.clearEntries()
		p.entries, p.later = p.later, nil
		p.continueOnWorker()
		return
	}
	p.plane.Memory.Give(p.charged)
	p.reserved.Release()
	if p.Timed {
		p.plane.backoff.wrote(p.began.Mono, p.plane.Now().Mono)
	}
	p.AckedBy = ackedBy
	p.complete(nil)
}

// countStored adds the acknowledged batches to the metrics, once for each topic.
func (p *Produce) countStored() {
	d := p.plane
	var batches, records, bytes int64
	for i, e := range p.entries {
		if e.stored {
			batches, records, bytes = batches+1, records+e.records, bytes+e.bytes
		}
		if lastOfTopic := i+1 == len(p.entries) || p.entries[i+1].topic != e.topic; lastOfTopic && batches > 0 {
			d.count.batches.Add(batches)
			d.count.records.Add(records)
			d.count.bytes.Add(bytes)
			d.traffic.of(e.topic).in.add(records, bytes)
			batches, records, bytes = 0, 0, 0
		}
	}
}

// clearEntries drops the entries, and the converted batches that they keep.
func (p *Produce) clearEntries() {
	for _, e := range p.entries {
		if e.sent != nil {
			p.Batches[e.index], e.sent = e.sent, nil
		}
		e.partition, e.topic, e.trace, e.audit, e.stored = nil, nil, nil, nil, false
	}
	clear(p.writes)
	p.entries, p.writes, p.grown = p.entries[:0], p.writes[:0], 0
}

func (p *Produce) complete(err error) {
	p.clearEntries()
	if p.audit != nil {
		p.audit.end()
		p.audit = nil
	}
	p.Done(err)
}
