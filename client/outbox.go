package client

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
	"unsafe"

	"github.com/teralog/teralog/wire"
)

// How accept behaves when a record cannot go ahead at once.
type acceptMode uint8

const (
	acceptWait   acceptMode = iota // wait for room
	acceptTry                      // fail if there is no room
	acceptDirect                   // wait for room; the caller may carry the request itself
)

// recordCost is what a record takes in the buffer beside its bytes: its
// place, its callback and the coding of its fields.
const recordCost = 32

func cost(r *Record) int64 {
	n := int64(recordCost + len(r.Key) + len(r.Value))
	for i := range r.Headers {
		n += int64(len(r.Headers[i].Key)+len(r.Headers[i].Value)) + 8
	}
	return n
}

// begin takes what whoever gives records holds, and end gives it up.
func (p *Producer) begin() {
	p.giving.Lock()
	p.mu.Lock()
}

func (p *Producer) end() {
	p.mu.Unlock()
	p.giving.Unlock()
}

// accept puts a record into the batch of its partition. It may return a
// request that the caller is to carry: with acceptDirect, if alone says so, to
// its answer, else to the network.
func (p *Producer) accept(ctx context.Context, r *Record, done func(Ack, error), mode acceptMode) (f *flight, alone bool, err error) {
	r.Headers = withTrace(r.Headers, p.c.traceHeaders(ctx))
	n := cost(r)
	p.begin()
	defer p.end()
	t, err := p.admit(ctx, r, n, mode)
	if err != nil {
		return nil, false, err
	}
	b, err := p.place(t, r, n, r.millis())
	if err != nil {
		p.announce(false) // a batch may have been completed for it
		return nil, false, err
	}
	b.done.add(done)
	if mode == acceptDirect {
		if f := p.claimAlone(b.lane); f != nil {
			return f, true, nil
		}
	}
	return p.announce(true), false, nil
}

// claimAlone takes the request that has the only batch of l, if nothing else is on its
// way to that broker.
func (p *Producer) claimAlone(l *lane) *flight {
	k := l.link
	if !p.direct || k == nil || l.needsID() || k.flights > 0 || len(l.batches) > 1 {
		return nil
	}
	f := k.seize()
	if f != nil {
		p.news = slices.DeleteFunc(p.news, func(other *link) bool { return other == k })
		p.announce(false)
	}
	return f
}

// acceptAll is accept for many records, and returns how many it took.
func (p *Producer) acceptAll(ctx context.Context, rs []Record, done Outcome, mode acceptMode) (int, error) {
	rs = p.c.tracedRecords(ctx, rs)
	for from := 0; from < len(rs); {
		n, f, err := p.acceptSome(ctx, rs, from, done, mode)
		f.carry()
		if from += n; err != nil {
			return from, err
		}
	}
	return len(rs), nil
}

// acceptSome takes records from rs[from] on until there is no room for one or they
// are worth two requests, and only then has them sent: what is given together costs
// one request and one answer. It may return that request, for the caller to carry.
func (p *Producer) acceptSome(ctx context.Context, rs []Record, from int, done Outcome, mode acceptMode) (taken int, f *flight, err error) {
	p.begin()
	defer p.end()
	t, err := p.admit(ctx, &rs[from], cost(&rs[from]), mode)
	if err != nil {
		return 0, nil, err
	}
	p.bursts = cost(&rs[from])*int64(len(rs)-from) >= burstBytes
	defer func() { p.bursts = false }()
	w := writing{rs: rs, at: from, done: done, when: rs[from].Time, ms: rs[from].millis()}
	for err == nil && w.at < len(rs) && w.given <= 2*int64(p.enough) && p.takes(t) {
		r := &rs[w.at]
		n := cost(r)
		if r.Topic != t.name || w.at > from && t.lacks(r) || p.used+n > p.o.BufferBytes {
			break
		}
		switch err = p.placeNext(&w, t, n); {
		case err != nil:
		case w.runs():
			p.beginRun(&w)
			p.mu.Unlock()
			err = w.write()
			p.mu.Lock()
			p.endRun(&w)
		default:
			err = p.scatter(&w, t)
		}
	}
	for _, k := range p.news {
		k.burst = w.given >= burstBytes && w.at == len(rs)
	}
	return w.at - from, p.announce(true), err
}

// takes reports whether t, which admit returned, takes records still: while some were
// encoded it may have been deleted, or the producer closed.
func (p *Producer) takes(t *outTopic) bool { return p.recent == t && !p.closed }

// lacks reports whether r is pinned to a partition that is not known yet.
func (t *outTopic) lacks(r *Record) bool { return r.Pinned && int(r.Partition) >= len(t.lanes) }

// goesTo reports whether r, which may not go anywhere, goes to l. It looks at nothing
// that p.mu guards.
func (t *outTopic) goesTo(l *lane, r *Record) bool {
	next, err := t.lane(r)
	return err == nil && next == l
}

// anywhere reports whether the producer may choose the record's partition.
func (r *Record) anywhere() bool { return r.Key == nil && !r.Pinned }

// millis returns the event time, in milliseconds since the epoch.
func (r *Record) millis() int64 {
	if r.Time.IsZero() {
		return time.Now().UnixMilli()
	}
	return r.Time.UnixMilli()
}

// A writing is the records of one call on their way into batches.
type writing struct {
	rs    []Record
	done  Outcome
	at    int       // the next of rs
	b     *batch    // has the one before
	given int64     // what those before have cost
	when  time.Time // event time of the one before,
	ms    int64     // in milliseconds: those given together were mostly stamped together

	// Of a run: records that follow one another into b, encoded without p.mu.
	room  int64 // what they may cost
	most  int   // bytes of the batch
	count int32
	cost  int64
	full  bool // the batch has no room for rs[at]
}

// placeNext places the next record, which costs n.
func (p *Producer) placeNext(w *writing, t *outTopic, n int64) error {
	r := &w.rs[w.at]
	if r.Time != w.when {
		w.when, w.ms = r.Time, r.millis()
	}
	b, err := p.place(t, r, n, w.ms)
	if err != nil {
		return err
	}
	w.placed(b, n)
	return nil
}

// scatter is placeNext for as long as nothing is to be done but to encode: records have keys,
// the time of the one before, and room in the open batches of their partitions.
func (p *Producer) scatter(w *writing, t *outTopic) error {
	room := min(p.o.BufferBytes-p.used, 2*int64(p.enough)-w.given)
	for w.at < len(w.rs) {
		r := &w.rs[w.at]
		n := cost(r)
		if room -= n; room < 0 || r.Key == nil || r.Pinned || r.Time != w.when || !sameString(r.Topic, w.rs[w.at-1].Topic) {
			break
		}
		b := t.lanes[PartitionOf(r.Key, t.routing)].last()
		if b == nil || !b.takes(n) {
			break
		}
		if ok, err := b.builder.Add(w.ms, r.Key, r.Value, r.Headers); !ok {
			return err
		}
		b.routing = t.routing
		p.count(b, 1, n)
		w.placed(b, n)
	}
	return nil
}

// placed notes that the next record, which costs n, is in b.
func (w *writing) placed(b *batch, n int64) {
	if b != w.b || b.count == 1 {
		b.done.addRun(w.done, w.at)
	}
	b.done.extend(1)
	w.b, w.at, w.given = b, w.at+1, w.given+n
}

// sameString is a == b. Topics are mostly the very same string, and to compare those is a call,
// with all registers saved: a third of a loop over records.
func sameString(a, b string) bool {
	return len(a) == len(b) && (unsafe.StringData(a) == unsafe.StringData(b) || a == b)
}

// runs reports whether the next record is likely to follow into the same batch. Keys
// scatter, and to give up the mutex for each would cost more than to encode it.
func (w *writing) runs() bool {
	if w.at == len(w.rs) || w.b.state != filling {
		return false
	}
	r, l := &w.rs[w.at], w.b.lane
	return r.anywhere() || r.Pinned && r.Partition == l.id.Partition || len(l.topic.lanes) == 1
}

// beginRun marks the batch as written until endRun.
func (p *Producer) beginRun(w *writing) {
	w.b.written = true
	w.room, w.most = p.o.BufferBytes-p.used, w.b.lane.topic.batchBytes
	w.count, w.cost, w.full = 0, 0, false
}

// endRun counts what was written.
func (p *Producer) endRun(w *writing) {
	b := w.b
	if b.passed || w.full {
		p.note(b.lane)
	}
	b.written, b.passed = false, false
	b.done.extend(w.count)
	p.count(b, w.count, w.cost)
	w.given += w.cost
	switch {
	case b.state == refused: // it was given up meanwhile
		p.reap(b.lane)
		p.deliverSoon()
	case w.full:
		p.complete(b, true)
	}
}

// write encodes records until one goes elsewhere or there is no room. It runs
// without p.mu, under p.giving.
func (w *writing) write() error {
	l, to := w.b.lane, w.b.builder
	t := l.topic
	last := &w.rs[w.at-1]
	for w.at < len(w.rs) {
		r := &w.rs[w.at]
		n := cost(r)
		if w.cost+n > w.room || r.Topic != t.name {
			break
		}
		// Records that may go anywhere go on to another partition only when a batch
		// is complete.
		if r.anywhere() && !last.anywhere() || !r.anywhere() && !t.goesTo(l, r) {
			break
		}
		if w.full = int64(to.Len())+n > int64(w.most); w.full {
			break
		}
		if r.Time != w.when {
			w.when, w.ms = r.Time, r.millis()
		} else if r.bare() {
			w.writeBare()
			continue
		}
		if _, err := to.Add(w.ms, r.Key, r.Value, r.Headers); err != nil {
			return err
		}
		w.b.noteRouting(r, w.b.count+w.count)
		w.wrote(1, n)
		last = r
	}
	return nil
}

// bare reports whether the record is a value and nothing else, for any partition.
func (r *Record) bare() bool { return r.anywhere() && len(r.Headers) == 0 }

// writeBare encodes the next record, which is bare, has room and the time of the one before, and
// with it some that follow and are the same in all that.
func (w *writing) writeBare() {
	var values [64][]byte
	to, rs := w.b.builder, w.rs[w.at:min(len(w.rs), w.at+len(values))]
	room := min(w.room-w.cost, int64(w.most-to.Len()))
	n, left := gather(values[:], rs, room)
	if took := to.AddValues(w.ms, values[:n]); took != n {
		panic(fmt.Sprintf("BUG: a batch with room for %d bytes took %d of %d records that cost %d", room, took, n, room-left))
	}
	w.wrote(n, room-left)
}

// gather puts into values those of the first n of rs: as many as are bare, have the first
// one's time and topic, and cost no more than room, of which so much is left.
func gather(values [][]byte, rs []Record, room int64) (n int, left int64) {
	values, first := values[:len(rs)], &rs[0]
	for n = range rs {
		r := &rs[n]
		after := room - recordCost - int64(len(r.Value))
		if after < 0 || !r.bare() || r.Time != first.Time || !sameString(r.Topic, first.Topic) {
			return n, room
		}
		values[n], room = r.Value, after
	}
	return len(rs), room
}

// wrote counts n records that cost so much together.
func (w *writing) wrote(n int, cost int64) {
	w.at += n
	w.count += int32(n)
	w.cost += cost
}

// admit returns the topic of a record of cost n once there is room for it; both
// mutexes may be given up meanwhile.
func (p *Producer) admit(ctx context.Context, r *Record, n int64, mode acceptMode) (*outTopic, error) {
	if n > p.o.BufferBytes {
		return nil, wire.Errorf(wire.CodeTooLarge, "a record of %d bytes exceeds the producer's BufferBytes of %d", n, p.o.BufferBytes)
	}
	for resolved := false; ; {
		if p.closed {
			return nil, ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return nil, withCause(err, p.lastError())
		}
		t := p.recent
		if t == nil || t.name != r.Topic {
			t = p.topics[r.Topic]
			p.recent = t
		}
		switch {
		case t == nil || t.lacks(r) && !resolved:
			resolved = true
			if err := p.resolve(ctx, r.Topic); err != nil {
				return nil, err
			}
			continue
		case p.used+n <= p.o.BufferBytes:
			return t, nil
		case mode == acceptTry:
			return nil, ErrBufferFull
		}
		p.awaitRoom(ctx)
	}
}

// awaitRoom waits until bytes of the buffer came free; both mutexes are given up
// meanwhile.
func (p *Producer) awaitRoom(ctx context.Context) {
	if p.freed == nil {
		p.freed = make(chan struct{})
	}
	freed := p.freed
	p.end()
	defer p.begin()
	select {
	case <-freed:
	case <-ctx.Done():
	case <-p.ctx.Done():
	}
}

// resolve asks for a topic's metadata; both mutexes are given up meanwhile. It asks
// even if the client has an older answer: a producer binds to a topic by id.
func (p *Producer) resolve(ctx context.Context, name string) error {
	p.end()
	ctx, cancel := p.c.bounded(ctx)
	t, err := p.c.meta.topic(ctx, name, true)
	cancel()
	p.begin()
	if err != nil {
		return err
	}
	out := p.topics[name]
	if out == nil {
		out = &outTopic{name: name, id: t.id, batchBytes: p.o.BatchBytes}
		p.topics[name] = out
	}
	p.redirect(out, cmp.Or(p.c.meta.cached(name), t)) // a refresh may have overtaken t
	p.deliverSoon()
	return nil
}

// addLanes extends a topic to n partitions; both mutexes are held.
func (p *Producer) addLanes(out *outTopic, n int) {
	limit := p.o.InFlight
	if p.o.NotIdempotent {
		limit = 1
	}
	for i := len(out.lanes); i < n; i++ {
		out.lanes = append(out.lanes, &lane{topic: out, id: wire.PartitionID{Topic: out.id, Partition: int32(i)}, limit: limit,
			idempotent: !p.o.NotIdempotent, producer: wire.NoProducer})
	}
}

// note says that a lane has something new to send, for announce.
func (p *Producer) note(l *lane) {
	if l.link == nil || l.needsID() {
		p.nudge()
		return
	}
	l.link.list(l)
	if !slices.Contains(p.news, l.link) {
		p.news = append(p.news, l.link)
	}
}

// announce has what was noted sent. If the caller carries, it may return one request
// for him that is worth his while. Little is left to the link's goroutine, and more has
// come by the time that runs.
func (p *Producer) announce(carries bool) (f *flight) {
	for _, k := range p.news {
		if carries && f == nil && (k.complete > 0 || k.burst) {
			if f = k.claim(); f != nil {
				continue
			}
		}
		k.look()
	}
	p.news = p.news[:0]
	return f
}

// laneFor chooses the partition of a record of cost n. One that may go anywhere
// goes on to the next partition if the batch of this one has no room for it:
// it would begin another one there that nobody goes on to fill.
func (p *Producer) laneFor(t *outTopic, r *Record, n int64) (*lane, error) {
	l, err := t.lane(r)
	if err != nil || !r.anywhere() {
		return l, err
	}
	if b := l.last(); b != nil && !b.takes(n) {
		p.complete(b, true)
		p.note(l)
		return t.lane(r)
	}
	return l, nil
}

// lane chooses the partition of a record.
func (t *outTopic) lane(r *Record) (*lane, error) {
	n := int32(len(t.lanes))
	switch {
	case !r.Pinned && r.Key != nil:
		return t.lanes[PartitionOf(r.Key, t.routing)], nil
	case !r.Pinned:
		return t.anyLane(), nil
	case r.Partition < 0 || r.Partition >= n:
		return nil, wire.Errorf(wire.CodeUnknownPartition, "topic %q has partitions 0 to %d, not %d", t.name, n-1, r.Partition)
	}
	return t.lanes[r.Partition], nil
}

// anyLane chooses the partition of a record that may go anywhere. Those whose
// records go nowhere are passed over, unless all are such: a batch there stays
// open, and would gather what others could take.
func (t *outTopic) anyLane() *lane {
	n := int32(len(t.lanes))
	for range t.lanes {
		l := t.lanes[t.sticky.partition(n)]
		if !l.stuck() {
			return l
		}
		t.sticky.moved(l.id.Partition, n)
	}
	return t.lanes[t.sticky.partition(n)]
}

// place encodes a record of cost n and event time at into the last batch of its lane,
// or a new one.
func (p *Producer) place(t *outTopic, r *Record, n, at int64) (*batch, error) {
	l, err := p.laneFor(t, r, n)
	if err != nil {
		return nil, err
	}
	if l.idempotent && l.producer == wire.NoProducer && p.producer != wire.NoProducer {
		l.adopt(p.producer, p.epoch)
		p.note(l) // what came before may go out now
	}
	if b := l.last(); b != nil {
		if b.takes(n) {
			ok, err := b.builder.Add(at, r.Key, r.Value, r.Headers)
			if err != nil {
				return nil, err
			}
			if ok {
				b.noteRouting(r, b.count)
				p.count(b, 1, n)
				return b, nil
			}
		}
		p.complete(b, true)
	}
	p.note(l)
	return p.placeFirst(l, r, n, at)
}

// placeFirst begins a batch with a record.
func (p *Producer) placeFirst(l *lane, r *Record, n, at int64) (*batch, error) {
	b := p.fresh(l)
	b.born = p.c.now()
	_, err := b.builder.Add(at, r.Key, r.Value, r.Headers)
	if wire.CodeOf(err) == wire.CodeTooLarge {
		l.keep(b.builder)
		b.alone, b.builder = true, newBuilder(l.id, p.o, wire.LargestBatch(r.Topic, p.o.txnID != ""))
		_, err = b.builder.Add(at, r.Key, r.Value, r.Headers)
	}
	if err != nil {
		p.spare.putBatch(b)
		return nil, err
	}
	l.batches = append(l.batches, b)
	if !l.tended {
		l.tended = true
		p.lanes = append(p.lanes, l)
	}
	if b.born >= p.refreshAt {
		p.refreshAt, p.doubtful = b.born+p.c.o.MetadataMaxAge, true
		p.nudge()
	}
	p.tendBy(b.born + p.o.DeliveryTimeout)
	b.noteRouting(r, 0)
	p.count(b, 1, n)
	if b.alone {
		p.complete(b, true)
	}
	return b, nil
}

// count counts records that cost so much together into a batch.
func (p *Producer) count(b *batch, records int32, cost int64) {
	b.count += records
	b.cost += cost
	p.used += cost
}

// fresh returns an empty batch of a lane.
func (p *Producer) fresh(l *lane) *batch {
	b := p.spare.batch(l)
	b.builder = l.builder(p.o)
	return b
}

// complete lets no more records into a batch: it is full, or goes out as it is.
func (p *Producer) complete(b *batch, full bool) {
	if b.state != filling {
		return
	}
	b.full()
	l := b.lane
	s, n := &l.topic.sticky, int32(len(l.topic.lanes))
	s.took(l.id.Partition, n, b.bytes())
	// Batches of one partition behind one another are written as one. Too many
	// may not be on their way at once.
	if !full || s.filled >= p.share() || len(l.batches) >= l.limit {
		s.moved(l.id.Partition, n)
	}
	if l.link != nil {
		l.link.completed(l, b)
	}
}

// share returns how many bytes of records that may go anywhere a partition gets in a
// row: those of a request, which are twice as many in a burst. Each partition more in
// a request is one more write, and one more range to send to each reader.
func (p *Producer) share() int {
	if p.bursts {
		return 2 * p.enough
	}
	return p.enough
}

// maxRequest bounds a produce request in bytes, unless its only batch is
// larger.
const maxRequest = 4 << 20

// take gathers the next request for a broker from the batches that are due, if
// it is worth one. Without any, wait says when to look again, 0 if only an event
// can change that.
func (p *Producer) take(k *link) (f *flight, wait time.Duration) {
	now := p.c.now()
	if k.flights >= p.o.InFlight || !k.waits() {
		return nil, 0
	}
	if wait := k.heldBack(now); wait > 0 {
		return nil, wait
	}
	linger := p.o.Linger
	switch {
	case p.flushing > 0:
		linger = 0
	case k.flights > 0 || k.complete > 0 && !k.burst:
		linger = max(linger, holdBack)
	}
	size, more := 0, 0
lanes:
	for i := 0; i < len(k.busy); i++ {
		l := k.busy[i]
		if l.link != k || l.idle() {
			l.listed = l.listed && l.link != k
			k.busy[i] = k.busy[len(k.busy)-1]
			k.busy = k.busy[:len(k.busy)-1]
			i--
			continue
		}
		for {
			b, w := l.due(now, linger)
			if w > 0 && (wait == 0 || w < wait) {
				wait = w
			}
			if b == nil {
				break
			}
			if f != nil && size+b.bytes() > maxRequest {
				more = p.enough // about: all that did not fit is not looked at
				break lanes
			}
			if f == nil {
				f = p.spare.flight(p)
			}
			size += b.bytes()
			p.complete(b, false)
			l.sent(b)
			f.batches = append(f.batches, b)
		}
	}
	k.complete = more
	if f == nil {
		return nil, wait
	}
	// Who came last goes first next time, so a full request starves nobody.
	if n := len(k.busy); n > 1 {
		k.busy[0], k.busy[n-1] = k.busy[n-1], k.busy[0]
	}
	f.size = size
	k.took(f, now)
	return f, 0
}

func (p *Producer) wait(n int, hint time.Duration) time.Duration {
	return p.c.back.after(n, hint, rand.Float64())
}
