package emit

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/client/worker"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The types of a producer, which packages outside the client cannot import.
type (
	Record = sender.Record
	Ack    = sender.Ack
)

// A Host runs a Writer.
type Host interface {
	// Wake asks for a Turn. It may be called from any goroutine, and does not block.
	Wake()
	// Pause asks for Resume and a Turn after a back-off. failures counts the pauses since the last success.
	Pause(failures int, cause error)
	NewProducer() (Producer, error)
}

// A Producer sends records in batches.
type Producer interface {
	// Enqueue returns how many records it has accepted. Their results go to e.Done. It may wait for metadata until ctx ends.
	Enqueue(ctx context.Context, records []Record, e *Emission) (int, error)
	// Discard fails the pending records before it returns, and sends nothing more.
	Discard()
}

// Limits say how much must be pending for a Writer to be full.
type Limits struct{ Records, Bytes int64 }

// A Writer stores what the handlers of one call of Handle emit, in a group or a queue.
//
// The fields from shared on belong to the goroutine that calls Turn, Resume and Close.
// The other methods may be called from anywhere.
type Writer struct {
	host           Host
	limits         Limits
	records, bytes atomic.Int64 // pending

	mu        sync.Mutex
	inbox     inbox
	interrupt context.CancelFunc // ends sending; may be nil

	shared   route
	solo     route           // for one emission at a time, to find out whose record was refused
	taken    inbox           // the last one, whose slices are reused
	sending  context.Context // of the waits for metadata
	paused   []*Emission     // they wait for Resume
	pausing  bool            // the host owes a Resume
	failures int             // pauses since the last success
}

type inbox struct {
	started, abandoned []*Emission
	results            []result
}

// A result is that of e.records[from:to].
type result struct {
	e        *Emission
	from, to int
	err      error
}

// A route is a producer with the emissions that wait for it.
type route struct {
	Producer // nil until it is needed
	waiting  []*Emission
	sending  int
}

// An Emission is the records of one delivery. It implements worker.Write.
//
// They are sent in rounds, with at most one record of a key in each. A producer goes on after a
// batch that it had to fail, so a record sent together with its predecessor could overtake that one's retry.
type Emission struct {
	w            *Writer
	records      []Record // not stored yet
	count, bytes int64    // at the start
	done         func(error)
	abandoned    atomic.Bool

	via      *route   // while a round is in flight
	round    int      // it has this many of the first records
	open     int      // of those, the ones without a result
	unstored []Record // of those, the ones that failed
	err      error    // of one of those, and a refusal if there was one
	batched  bool     // err is that of a batch
	alone    bool     // it was in a batch that was refused
}

// NewWriter returns a writer that has no producer yet.
func NewWriter(host Host, limits Limits) *Writer { return &Writer{host: host, limits: limits} }

// Close gives up the pending writes, which get no result.
func (w *Writer) Close() {
	w.solo.discard()
	w.shared.discard()
}

// Full reports whether no further call of a handler may start.
func (w *Writer) Full() bool {
	return w.records.Load() >= w.limits.Records || w.bytes.Load() >= w.limits.Bytes
}

// Prepare returns the write of a delivery's records, of which there is at least one.
func (w *Writer) Prepare(records []Record) *Emission {
	e := &Emission{w: w, records: records, count: int64(len(records))}
	for i := range records {
		e.bytes += sender.Cost(&records[i])
	}
	return e
}

// Start implements worker.Write.
func (e *Emission) Start(done func(error)) {
	w := e.w
	e.done = done
	w.records.Add(e.count)
	w.bytes.Add(e.bytes)
	w.mu.Lock()
	w.inbox.started = append(w.inbox.started, e)
	w.mu.Unlock()
	w.host.Wake()
}

// Abandon implements worker.Write.
func (e *Emission) Abandon() {
	if e.abandoned.Swap(true) {
		return
	}
	w := e.w
	w.mu.Lock()
	w.inbox.abandoned = append(w.inbox.abandoned, e)
	if w.interrupt != nil {
		w.interrupt()
	}
	w.mu.Unlock()
	w.host.Wake()
}

// Done takes the result of records[from:to] of an Enqueue. It implements sender.RunCallback.
func (e *Emission) Done(from, to int, _ Ack, err error) {
	w := e.w
	w.mu.Lock()
	w.inbox.results = append(w.inbox.results, result{e, from, to, err})
	w.mu.Unlock()
	w.host.Wake()
}

// Turn takes the new writes and results, and sends what may be sent. ctx is the same in each turn.
func (w *Writer) Turn(ctx context.Context) {
	w.mu.Lock()
	in := w.inbox
	w.inbox = inbox{started: w.taken.started[:0], results: w.taken.results[:0]}
	if w.sending == nil || w.sending.Err() != nil {
		w.sending, w.interrupt = context.WithCancel(ctx)
	}
	w.mu.Unlock()
	for _, r := range in.results {
		w.takeResult(r)
	}
	w.shared.waiting = append(w.shared.waiting, in.started...)
	w.withdraw(in.abandoned)
	w.sendWaiting()
	clear(in.started)
	clear(in.results)
	w.taken = inbox{started: in.started, results: in.results}
}

// withdraw keeps the records of abandoned emissions from being written later, when their keys may have
// moved on elsewhere. A producer cannot take records back, so it is replaced, and the others are sent again.
func (w *Writer) withdraw(abandoned []*Emission) {
	if len(abandoned) == 0 {
		return
	}
	for _, e := range abandoned {
		if e.via != nil {
			e.via.discard()
		}
	}
	for _, list := range []*[]*Emission{&w.paused, &w.shared.waiting, &w.solo.waiting} {
		*list = slices.DeleteFunc(*list, func(e *Emission) bool {
			abandoned := e.abandoned.Load()
			if abandoned {
				w.finish(e, worker.ErrAbandoned)
			}
			return abandoned
		})
	}
}

func (p *route) discard() {
	if p.Producer != nil {
		p.Discard()
		p.Producer = nil
	}
}

func (w *Writer) sendWaiting() {
	unavailable := map[string]error{} // so that a topic's metadata fails once, and not for each emission
	for len(w.shared.waiting) > 0 {
		w.send(&w.shared, unavailable)
	}
	for len(w.solo.waiting) > 0 && w.solo.sending == 0 {
		w.send(&w.solo, unavailable)
	}
}

// send starts the next round of the first emission that waits for p.
func (w *Writer) send(p *route, unavailable map[string]error) {
	e := p.waiting[0]
	p.waiting[0], p.waiting = nil, p.waiting[1:]
	p.sending++
	e.via, e.round, e.open = p, distinctKeys(e.records), 0
	err := unavailable[e.records[0].Topic]
	if err == nil && p.Producer == nil {
		p.Producer, err = w.host.NewProducer()
	}
	if err == nil {
		e.open, err = p.Enqueue(w.sending, e.records[:e.round], e)
	}
	if err != nil {
		if errors.Is(err, wire.CodeUnknownPartition) { // by fresh metadata, so the record is wrong
			err = wire.Errorf(wire.CodeInvalidRequest, "%v", err)
		} else if !isRefusal(err) {
			unavailable[e.records[e.open].Topic] = err
		}
		e.noteFailure(e.open, e.round, err, false)
	}
	if e.open == 0 {
		w.endRound(e)
	}
}

var keySeed = maphash.MakeSeed()

// distinctKeys returns how many of the first records have different keys.
func distinctKeys(records []Record) int {
	if len(records) == 1 || mem.Mutant("emitted records of a key sent together") {
		return len(records)
	}
	type target struct {
		topic string
		key   uint64
	}
	seen := map[target]bool{}
	for i := range records {
		r := &records[i]
		t := target{r.Topic, maphash.Bytes(keySeed, r.Key)}
		if seen[t] && !r.Keyless() {
			return i
		}
		seen[t] = true
	}
	return len(records)
}

func (e *Emission) noteFailure(from, to int, err error, batched bool) {
	e.unstored = append(e.unstored, e.records[from:to]...)
	if !isRefusal(e.err) {
		e.err = fmt.Errorf("emit to topic %.*q: %w", wire.MaxName, e.records[from].Topic, err)
		e.batched = batched
	}
}

func (w *Writer) takeResult(r result) {
	if r.err != nil {
		r.e.noteFailure(r.from, r.to, r.err, true)
	}
	if r.e.open -= r.to - r.from; r.e.open == 0 {
		w.endRound(r.e)
	}
}

func (w *Writer) endRound(e *Emission) {
	err := e.err
	e.via.sending--
	if e.records = e.records[e.round:]; err != nil {
		e.records = append(e.unstored, e.records...)
	}
	e.via, e.unstored, e.err = nil, nil, nil
	switch {
	case len(e.records) == 0:
		w.failures = 0
		w.finish(e, nil)
	case e.abandoned.Load():
		w.finish(e, worker.ErrAbandoned)
	case err == nil:
		w.enqueue(e)
	case !isRefusal(err) && !mem.Mutant("failed write counts an attempt"):
		w.pause(e, err)
	case !e.alone && e.batched && mayBeOthers(err):
		e.alone = true
		w.enqueue(e)
	default:
		w.finish(e, err)
	}
}

// isRefusal reports whether a write has failed for a reason that waiting does not remove.
func isRefusal(err error) bool {
	code, ok := errors.AsType[wire.Code](err)
	if !ok || code.Retriable() || errors.Is(err, retry.ErrIndefinite) {
		return false
	}
	switch code { // these concern the producer or its connection, and not the record
	case wire.CodeTopicRecreated, wire.CodeUnauthenticated, wire.CodeInternal,
		wire.CodeUnknownProducer, wire.CodeOutOfOrderSequence, wire.CodeSequenceReused, wire.CodeFencedProducer:
		return false
	}
	return true
}

// mayBeOthers reports whether another delivery's record may have caused the refusal of a batch.
func mayBeOthers(err error) bool {
	code := wire.CodeOf(err)
	return code != wire.CodeDenied && code != wire.CodeReadOnly && code != wire.CodeTooLarge
}

func (w *Writer) enqueue(e *Emission) {
	p := &w.shared
	if e.alone {
		p = &w.solo
	}
	p.waiting = append(p.waiting, e)
}

func (w *Writer) pause(e *Emission, err error) {
	w.paused = append(w.paused, e)
	if !w.pausing {
		w.pausing = true
		w.failures++
		w.host.Pause(w.failures, err)
	}
}

// Resume lets the next Turn retry the writes that have failed.
func (w *Writer) Resume() {
	for _, e := range w.paused {
		w.enqueue(e)
	}
	w.paused, w.pausing = nil, false
}

func (w *Writer) finish(e *Emission, err error) {
	w.records.Add(-e.count)
	w.bytes.Add(-e.bytes)
	e.done(err)
}
