package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// Reading pauses above these limits and resumes at half.
const (
	maxWindowBytes  = 16 << 20  // per partition, or less with many partitions
	maxHandlerBytes = 256 << 20 // over all partitions; resumes as soon as it is below
	maxDivertedKeys = 10_000    // per partition
)

// A dispatcher is the state of one call of Handle. It belongs to the goroutine in
// run; handlers, timers and network calls report back through post.
type dispatcher struct {
	handling
	g     *GroupConsumer
	ctx   context.Context
	stop  context.CancelCauseFunc
	tasks sync.WaitGroup
	calls chan func() // to the goroutines that have finished one, and keep the stack that the handler needs

	mu     sync.Mutex
	posted []func()

	partitions map[TopicPartition]*handledPartition
	windows    map[TopicPartition]*window // of source and retry partitions
	queue      []*window                  // those that may have a job to start
	running    int
	bytes      int

	emitter *emitter

	committer  handlerCommitter
	passed     []*job // they move, or end a diversion, with the next commit
	committing bool
	commitErr  error
	nextCommit time.Duration
	nextCheck  time.Duration // for the end of the range

	nextErasedCheck time.Duration
}

func newDispatcher(ctx context.Context, h handling) (d *dispatcher, err error) {
	c, o := h.c, h.o
	d = &dispatcher{handling: h, calls: make(chan func()), partitions: map[TopicPartition]*handledPartition{}, windows: map[TopicPartition]*window{}}
	group := o.GroupOptions
	group.ManualCommit, group.fenceOnCommits = true, true
	group.CommitInterval = min(o.CommitInterval, endCheckInterval) // its ticks wake the loop
	group.OnAssigned, group.OnRevoked, group.OnLost = d.assigned, d.revoked, d.lost
	if d.g, err = c.NewGroupConsumer(group); err != nil {
		return nil, err
	}
	d.ctx, d.stop = context.WithCancelCause(ctx)
	d.emitter = newEmitter(c)
	d.committer = handlerCommitter{c: c, group: o.Group, timeout: o.SessionTimeout}
	return d, nil
}

func (d *dispatcher) run() error {
	d.g.polling <- struct{}{}
	defer func() { <-d.g.polling }()
	d.g.idleSince.Store(-1)
	for d.ctx.Err() == nil {
		d.advance()
		err := d.checkEnd()
		if err == nil {
			err = d.read()
		}
		if err != nil {
			d.stop(err)
		}
	}
	d.drain(slices.Collect(maps.Keys(d.partitions)))
	d.emitter.close()
	close(d.calls)
	d.tasks.Wait()
	d.committer.close()
	if cause := context.Cause(d.ctx); d.commitErr == nil && cause != ErrEnd {
		return cause
	}
	return d.commitErr
}

// post runs f on the dispatcher's goroutine.
func (d *dispatcher) post(f func()) {
	d.mu.Lock()
	d.posted = append(d.posted, f)
	d.mu.Unlock()
	d.g.wake()
}

// advance does everything that needs no waiting.
func (d *dispatcher) advance() {
	d.mu.Lock()
	posted := d.posted
	d.posted = nil
	d.mu.Unlock()
	for _, f := range posted {
		f()
	}
	for len(d.queue) > 0 && d.running < d.o.Workers && d.ctx.Err() == nil && d.g.leased() && !d.emitter.Full() {
		w := popFront(&d.queue)
		w.queued = false
		if jobs := w.take(d.o.MaxBatch, &d.o.Retry); len(jobs) > 0 && !w.owner.draining {
			d.start(jobs)
			d.enqueue(w)
		}
	}
	if d.c.now() >= d.nextErasedCheck {
		d.finishErased()
	}
	if len(d.passed) > 0 || d.c.now() >= d.nextCommit {
		d.commit()
	}
}

// read waits for records or for a post, and turns records into jobs.
func (d *dispatcher) read() error {
	records, err := d.g.step(d.ctx, d.bytes < maxHandlerBytes)
	if err == ErrEnd {
		return d.g.await(d.ctx)
	}
	for i := range records {
		m := &records[i]
		w := d.windows[TopicPartition{m.Topic, m.Partition}]
		j := &job{window: w, offset: m.Offset, epoch: m.LeaderEpoch}
		if j.Delivery, j.size = copyDelivery(m); w == &w.owner.retry {
			j.envelope, _ = openEnvelope(j.Delivery)
		}
		j.key = hashKey(j.Key)
		j.size = max(j.size, len(j.Key)+len(j.Value)) + jobOverhead // an envelope may have been compressed
		d.charge(w, j.size)
		if w.add(j) {
			d.admit(j)
		}
	}
	return err
}

// charge accounts for a job's memory, and pauses or resumes its window.
func (d *dispatcher) charge(w *window, bytes int) {
	w.bytes += bytes
	d.bytes += bytes
	maxBytes, maxKeys := min(maxWindowBytes, maxHandlerBytes/len(d.windows)), maxDivertedKeys
	if w.paused {
		maxBytes, maxKeys = maxBytes/2, maxKeys/2
	}
	full := w.bytes > maxBytes || w == &w.owner.source && len(w.owner.diverted) > maxKeys
	if full && !w.paused {
		d.g.Pause(w.Topic, w.Partition)
	} else if !full && w.paused {
		d.g.Resume(w.Topic, w.Partition)
	}
	w.paused = full
}

func (d *dispatcher) enqueue(w *window) {
	if !w.queued {
		w.queued, d.queue = true, append(d.queue, w)
	}
}

// admit takes a job that has become the first of its key; j may be nil.
func (d *dispatcher) admit(j *job) {
	for ; j != nil && j.fromSource() && j.window.owner.diverted[j.key] > 0; j = j.successor {
		j.divert(0)
		j.window.finish(j, d.pass)
	}
	switch {
	case j == nil:
	case j.due > 0 && len(d.o.Retry.Delays) > 0: // bounded, since another host's clock may have set it
		d.retryAfter(j, min(time.Until(time.UnixMilli(j.due)), slices.Max(d.o.Retry.Delays)))
	default:
		j.window.makeReady(j)
		d.enqueue(j.window)
	}
}

// start calls the handler for jobs of one window.
func (d *dispatcher) start(jobs []*job) {
	p := jobs[0].window.owner
	batch := make([]Delivery, len(jobs))
	for i, j := range jobs {
		if j.Attempt++; j.Attempt > 1 {
			d.g.session.retries.Add(1)
		}
		batch[i] = j.Delivery
	}
	d.running++
	p.running++
	call := func() {
		d.handler.attempt(p.ctx, batch, d.o.Timeout, func(outcomes []error, emitted [][]Record) {
			d.post(func() {
				d.running--
				p.running--
				for i, j := range jobs {
					if emitted != nil && emitted[i] != nil && !p.dropped {
						d.startWrite(j, emitted[i])
					} else {
						d.attempted(j, outcomes[i])
					}
				}
			})
		})
	}
	select {
	case d.calls <- call:
	default:
		d.tasks.Go(func() {
			call()
			for next := range d.calls {
				next()
			}
		})
	}
}

func (d *dispatcher) attempted(j *job, err error) {
	w := j.window
	w.noteAttempt(j.Attempt, err)
	if w.owner.dropped || err != nil && !j.erased && (w.owner.ctx.Err() != nil || !d.failed(j, err)) {
		return
	}
	w.finish(j, d.pass)
	d.admit(j.successor)
	d.enqueue(w)
}

// failed applies the retry policy and reports whether the job leaves its partition.
func (d *dispatcher) failed(j *job, err error) (moves bool) {
	delay, retry := d.o.Retry.delay(j.Attempt, err)
	j.reason = reasonOf(err)
	switch mode := d.o.Retry.Mode; {
	case !retry:
		j.deadLetter(d.o.Group)
	case mode == RetryDelayed:
		j.schedule(delay)
	case mode == RetryOrdered && j.fromSource():
		j.divert(delay)
	default:
		if j.fromSource() {
			j.window.block(j)
		}
		d.retryAfter(j, delay)
	}
	if d.o.OnFailure != nil {
		d.o.OnFailure(Failure{j.Delivery, err, !retry, delay})
	}
	return j.move != nil
}

func (d *dispatcher) retryAfter(j *job, delay time.Duration) {
	j.timer = time.AfterFunc(delay, func() {
		d.post(func() {
			j.window.due = append(j.window.due, j)
			d.enqueue(j.window)
		})
	})
}

// pass takes a job that has no unfinished one before it.
func (d *dispatcher) pass(j *job) {
	if j.move != nil || j.diverted {
		d.passed = append(d.passed, j)
	} else {
		d.charge(j.window, -j.size)
	}
}
