package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Write is one batch on its way into the log.
type Write struct {
	// Batch was verified, is for this partition, and is stamped in place.
	Batch wire.Batch
	// Acks is 0, 1, or -1 for all.
	Acks int8
	// Fenced refuses the write with NOT_LEADER unless this node leads in Epoch.
	Fenced bool
	Epoch  wire.Epoch
	// DeferFlush says that the coordinator calls FlushTxn before it commits this batch's
	// transaction. That covers the transaction's later batches too, but only in Epoch.
	DeferFlush bool
	// Rules adjust the checks of producer and transaction state.
	Rules storage.Rules
	// Repeats, if not nil, is for whoever sets Rules.Thinned to tell Done which records that lacks.
	Repeats *[]int32
	// MinTime is the earliest append time that the batch may get, in Unix milliseconds.
	MinTime int64
	// Since is when the write arrived, on the monotonic clock; 0: not known.
	Since time.Duration
	// Times, if not nil, is filled in by the partition. Only Done may read it.
	Times *WriteTimes
	// At, if not nil, is set once the batch is in the log, so it also places a write
	// whose acknowledgement fails. Only Placed and Done may read it.
	At *storage.Appended
	// Placed, if not nil, is called before Done, and under its rules, once the batch or its
	// original is in the log at a known offset. It need not be flushed or replicated yet.
	Placed func()
	// Body holds the memory of Batch, with a reference for this write that the
	// partition releases as soon as the batch is appended or refused. nil: none.
	Body *mem.Buf
	// Deadline is when a write that still waits fails with TIMEOUT, on the
	// monotonic clock; it stays in the log. 0: never.
	Deadline time.Duration
	// Done is called exactly once, on any goroutine, from within the
	// event loop: it must be quick and must not wait for the partition. It
	// may call Submit, but not Enter.
	// On success at says where the batch lies, at.First = -1 for a duplicate so
	// old that this is not known any more. An error has a wire.Code that says
	// whether the write may still become visible.
	Done func(at storage.Appended, err error)
}

// refuse completes a write that has no place in the log.
func (w *Write) refuse(err error) {
	w.release()
	w.Done(storage.Appended{First: -1, Last: -1}, err)
}

func (w *Write) release() {
	if w.Body != nil {
		w.Body.Release()
		w.Body = nil
	}
}

// RefuseAll refuses writes that were never queued.
func RefuseAll(ws []Write, err error) {
	for _, w := range ws {
		w.refuse(err)
	}
}

// Produce queues all of ws in order, or none. ws and what it points to belong to
// the partition until the last Done is called. That happens before Produce returns
// if the queue is full (BUSY, with a time to retry after) or the partition is gone.
//
// If mine is true, the partition was idle and the caller now owns its event loop.
// It may queue more writes, but must then call Enter without waiting for anything.
func (p *Partition) Produce(ws []Write) (mine bool) {
	if len(ws) == 0 {
		return false
	}
	var bytes int64
	for i := range ws {
		bytes += int64(len(ws[i].Batch))
	}
	if !p.loop.inbox.push(task{writes: ws}, bytes, p.loop.config) {
		RefuseAll(ws, p.unavailable())
		return false
	}
	return p.loop.signal(dueTasks)
}

// Submit is Produce for writers inside the broker: the partition's own goroutine
// does the work. It may be called from Write.Done.
func (p *Partition) Submit(ws []Write) {
	if p.Produce(ws) {
		p.loop.handOff()
	}
}

const (
	// maxInlineAppend is how many bytes a connection's goroutine may append itself.
	// More would delay the connection for too long.
	maxInlineAppend = 1 << 20
	// maxInlineFlush is how many it may also flush. A single small write is unlikely
	// to have other requests behind it.
	maxInlineFlush = 16 << 10
)

// Enter runs the event loop that Produce gave the caller, or hands it off if the
// append may take long. alone says that the caller has no other partition to enter;
// in sync mode Enter may then block for one flush. Afterwards the caller sends its
// responses and calls Leave.
func (p *Partition) Enter(alone bool) {
	n := p.loop.inbox.bytes.Load()
	if !p.log.canAppendInline(n) {
		p.loop.handOff()
		return
	}
	// Followers get the records only in Leave, which a flush must not delay.
	syncMode := p.log.flush.SyncMode()
	flushInline := alone && n <= maxInlineFlush && syncMode && !p.leader.hasFollowers()
	p.loop.iterateInline(mem.Now{})
	switch {
	case flushInline && p.sends.Len() == 0 && p.loop.TakeFlush():
		p.log.flush.StartInline(p.set.rt.Now())
	case syncMode && len(p.set.dirs()) == 1: // Leave starts it, so that the round shares one fsync
	case p.loop.TakeFlush(): // it covers acknowledged records, or the next append may wait for another disk
		p.log.flush.Start()
	}
	// Other connections can send nothing until their responses are written, and the
	// caller may wait for another partition's disk before it calls Leave.
	p.sendResponses()
}

// Leave follows Enter. It sends the new records to the followers, starts a flush that Enter
// has left, and wakes the remaining fetches.
func (p *Partition) Leave() { p.afterIteration() }

// SendAfterIteration runs send, a write to a socket that does not block, once the
// current iteration has ended. Only a Write.Done that got no error may call it.
func (p *Partition) SendAfterIteration(send func()) { p.sends.Add(send) }

// sendsPerGoroutine is how many connections one goroutine writes to before another helps.
const sendsPerGoroutine = 64

func (p *Partition) sendResponses() {
	n := p.sends.Len()
	for range n / sendsPerGoroutine {
		p.set.rt.Spawn(p.sends.Run)
	}
	if n > 1 && p.configured.Load().Flush != Async { // the caller may be about to start an awaited fsync
		p.set.rt.Spawn(p.sends.Run)
		return
	}
	p.sends.Run()
}
