package clustersim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	goclient "github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/emit"
	"github.com/teralog/teralog/client/worker"
	"github.com/teralog/teralog/wire"
)

var (
	errHandlerFails   = errors.New("the handler fails")
	errHandlerRejects = errors.New("the handler rejects the record")
)

// A shareEmitter is a worker's handler, which calls Delivery.Emit, and the Host of the client's writer.
// It checks the worker's decisions as they are made; shareOutput checks the log.
type shareEmitter struct {
	k      *shareWorker
	c      *cluster
	out    *shareOutput
	writer *emit.Writer
	limit  int // of pending records
	woken  bool

	latest         map[queuePosition]*handlerRun
	pending        []*handlerRun // whose writes have started and not ended
	pendingRecords int
}

// A handlerRun is the handler's work on one delivery. It is also the worker.Write, to see the start and the end of that.
type handlerRun struct {
	job
	emitter *shareEmitter
	worker.Write
	records       []*emittedRecord
	failed        bool // the handler has
	returned      bool
	refused       bool // one of its records is invalid
	started, over bool // its write
}

// An emittedRecord is the nth of its run. Each run of a job emits the same keys.
type emittedRecord struct {
	run        *handlerRun
	n          int
	key, value string
	invalid    bool
	stored     bool // a broker has confirmed that
}

func newShareEmitter(k *shareWorker) *shareEmitter {
	e := &shareEmitter{k: k, c: k.c, out: k.w.output, latest: map[queuePosition]*handlerRun{}}
	e.limit = []int{4, 20, 10_000}[e.c.Rand("emits").IntN(3)]
	e.writer = emit.NewWriter(e, emit.Limits{Records: int64(e.limit), Bytes: 1 << 20})
	return e
}

// handle starts a call, which returns when the member's plan for each record says so.
func (e *shareEmitter) handle(call *worker.Call) {
	c, k := e.c, e.k
	if e.pendingRecords >= e.limit {
		c.Violate("%s starts a call while %d emitted records are pending, and its limit is %d", k.name, e.pendingRecords, e.limit)
	}
	runs, tasks := make([]*handlerRun, len(call.Records)), make([]*shareTask, len(call.Records))
	doneAt := c.Now.Mono
	for i := range call.Records {
		r := &call.Records[i]
		run := &handlerRun{job: job{r.ID.Partition, r.Offset, string(r.Key.Bytes), string(r.Value.Bytes)}, emitter: e}
		for _, earlier := range e.pending {
			if k.group.byKey && run.key != "" && run.key == earlier.key {
				c.Violate("%s handles %v while the emitted records of %v are pending", k.name, run.job, earlier.job)
			}
		}
		runs[i], tasks[i] = run, &shareTask{delivery: &delivery{value: run.value}}
		e.latest[queuePosition{run.partition, run.offset}] = run
		k.plan(tasks[i])
		doneAt = max(doneAt, tasks[i].doneAt)
	}
	var finish func()
	finish = func() {
		if tasks[0].stuck && k.w.stuck && k.machine.MaxBatch == 1 && !k.closing { // a batch would hold up other keys
			k.after(100*time.Millisecond, finish)
			return
		}
		e.finish(call, runs, tasks)
	}
	k.after(doneAt-c.Now.Mono, finish)
}

// finish runs the handler. It emits before it knows whether it succeeds.
func (e *shareEmitter) finish(call *worker.Call, runs []*handlerRun, tasks []*shareTask) {
	panics := slices.ContainsFunc(tasks, func(t *shareTask) bool { return t.outcome == ackNone })
	handler := goclient.BatchHandler(func(_ context.Context, batch []goclient.Delivery) []error {
		outcomes := make([]error, len(batch))
		for i, d := range batch {
			for _, r := range e.out.draw(runs[i]) {
				d.Emit(goclient.Record{Topic: outputTopic, Key: keyBytes(r.key), Value: []byte(r.value)})
			}
			outcomes[i] = map[ackType]error{ackRelease: errHandlerFails, ackReject: errHandlerRejects}[tasks[i].outcome]
			runs[i].returned, runs[i].failed = true, panics || outcomes[i] != nil
			if runs[i].failed && len(runs[i].records) > 0 {
				e.c.Count("emitted records of a failed handler")
			}
		}
		if panics {
			panic(errHandlerFails)
		}
		return outcomes
	})
	emitted, outcomes := handler.Call(context.Background(), make([]goclient.Delivery, len(runs)))
	writes := make([]worker.Write, len(runs))
	for i, run := range runs {
		var records []emit.Record
		for _, r := range emitted[i] {
			records = append(records, emit.Record(r))
		}
		if records != nil {
			run.Write, writes[i] = e.writer.Prepare(records), run
		}
	}
	interrupted := call.End()
	e.k.Post(func() { e.k.machine.Returned(call, outcomes, writes, interrupted) })
}

func (r *handlerRun) Start(done func(error)) {
	e := r.emitter
	r.started = true
	e.pending, e.pendingRecords = append(e.pending, r), e.pendingRecords+len(r.records)
	if e.pendingRecords >= e.limit {
		e.c.Count("emitted records at their limit")
	}
	r.Write.Start(func(err error) {
		r.over, e.pendingRecords = true, e.pendingRecords-len(r.records)
		e.pending = slices.DeleteFunc(e.pending, func(other *handlerRun) bool { return other == r })
		if err == worker.ErrAbandoned {
			e.c.Count("emitted records abandoned")
		}
		done(err)
	})
}

func (e *shareEmitter) checkAcceptance(at queuePosition) {
	run := e.latest[at]
	if !run.returned || run.failed {
		e.c.Violate("%s accepts %v, although its handler has not succeeded", e.k.name, run.job)
	}
	if slices.ContainsFunc(run.records, func(r *emittedRecord) bool { return !r.stored }) {
		e.c.Violate("%s accepts %v before its emitted records are stored", e.k.name, run.job)
	}
	if accepted := e.k.group.acceptedRuns; !slices.Contains(accepted[run.value], run) {
		accepted[run.value] = append(accepted[run.value], run)
	}
}

// checkFailure checks an attempt that counts. After the handler's success, only a refusal of its own records may.
func (e *shareEmitter) checkFailure(at queuePosition, err error) {
	switch run := e.latest[at]; {
	case run.failed || !run.started:
	case run.refused && errors.Is(err, wire.CodeInvalidRequest):
		e.c.Count("emitted record refused")
	default:
		e.c.Violate("%s counts an attempt at %v, whose write may yet succeed: %v", e.k.name, run.job, err)
	}
}

// Wake is late at times, like a writer that waits for metadata.
func (e *shareEmitter) Wake() {
	if e.woken {
		return
	}
	e.woken = true
	longest := time.Millisecond
	if !e.c.healed && e.c.OneIn("emits", 20) {
		longest = time.Second
	}
	e.k.after(e.c.Between("emits", 0, longest), func() {
		e.woken = false
		e.writer.Turn(context.Background())
	})
}

func (e *shareEmitter) Pause(int, error) {
	e.c.Count("emitted record retried")
	e.k.after(e.c.Between("emits", 10*time.Millisecond, 300*time.Millisecond), func() {
		e.writer.Resume()
		e.Wake()
	})
}

func (e *shareEmitter) NewProducer() (emit.Producer, error) {
	return &emitProducer{shareEmitter: e}, nil
}

// An emitProducer stands in for the client's producer. It has one batch of a partition in flight. It
// makes small batches, and often fails one that the real producer would retry, so that the writer has to.
type emitProducer struct {
	*shareEmitter
	queues    [outputPartitions][]queuedRecord
	discarded bool
}

// A queuedRecord has its index in an Enqueue.
type queuedRecord struct {
	*emittedRecord
	emission *emit.Emission
	index    int
}

func (p *emitProducer) Enqueue(_ context.Context, records []emit.Record, e *emit.Emission) (int, error) {
	if p.out.topic == 0 {
		return 0, wire.CodeUnknownTopic
	}
	for i := range records {
		r := p.out.records[string(records[i].Value)]
		n := routeKey(r.key, outputPartitions)
		if p.queues[n] = append(p.queues[n], queuedRecord{r, e, i}); len(p.queues[n]) == 1 {
			p.k.after(p.c.Between("emits", 0, 5*time.Millisecond), func() { p.send(n) })
		}
	}
	return len(records), nil
}

func (p *emitProducer) Discard() {
	p.discarded = true
	for n := range p.queues {
		p.deliver(int32(n), len(p.queues[n]), &goclient.DeliveryError{Indefinite: true, Err: goclient.ErrClosed})
	}
}

// deliver gives the first records of a partition their result.
func (p *emitProducer) deliver(n int32, count int, err error) {
	for _, r := range p.queues[n][:count] {
		r.stored = r.stored || err == nil
		r.emission.Done(r.index, r.index+1, emit.Ack{}, err)
	}
	if p.queues[n] = p.queues[n][count:]; len(p.queues[n]) > 0 {
		p.k.after(0, func() { p.send(n) })
	}
}

func (p *emitProducer) send(n int32) {
	c, retry := p.c, func() { p.k.after(50*time.Millisecond, func() { p.send(n) }) }
	if p.discarded {
		return
	}
	if c.Now.Mono < p.out.downUntil {
		retry()
		return
	}
	batch := p.queues[n][:min(len(p.queues[n]), 1+c.Rand("emits").IntN(12))]
	var records []wire.Record
	for _, r := range batch {
		if r.run.failed || r.run.over {
			c.Violate("%s sends %s, although the handler has failed or the write has ended", p.k.name, r.value)
		}
		records = append(records, wire.Record{Key: keyBytes(r.key), Value: []byte(r.value)})
	}
	fail := func(code wire.Code) {
		p.deliver(n, len(batch), &goclient.DeliveryError{Indefinite: !code.Definite(), Err: code})
	}
	switch {
	case slices.ContainsFunc(batch, func(r queuedRecord) bool { return r.invalid }): // a broker refuses the whole batch
		fail(wire.CodeInvalidRequest)
		return
	case !c.healed && c.OneIn("emits", 20): // as when a leader has lost the producer's state
		fail(wire.CodeUnknownProducer)
		return
	}
	p.k.client.produceOnce(wire.PartitionID{Topic: p.out.topic, Partition: n}, records, func(result wire.ProduceResult) {
		c.Note(fmt.Sprint(p.k.name, " emits: ", result.Code), int64(n), int64(result.Base), int64(len(batch)))
		switch {
		case p.discarded:
		case result.Code == wire.CodeOK:
			p.deliver(n, len(batch), nil)
		case result.Code.Retriable() && c.OneIn("emits", 2):
			retry()
		default:
			fail(result.Code)
		}
	})
}
