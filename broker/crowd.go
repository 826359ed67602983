package broker

import (
	"context"
	"slices"
	"time"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// The readers at the end of a log ask again as soon as they are answered. A crowd of them so
// takes every processor, however few records there are, and a write waits behind their
// requests. Hence they stand in a line, which moves at the pace of the processors. Who waits
// there is sent all that has come meanwhile: his records come later, but not more slowly.

const (
	// crowd is from how many readers of a partition on, inclusive, they line up: at a write
	// each millisecond so many keep two processors nearly busy. Fewer would wait for nothing.
	crowd = 32
	// turnCost is what a reader's turn costs, in times of answering him: with his next
	// request three, the rest is for a reader on this machine.
	turnCost = 7
	// turnLongest is the most that an answer of the line counts: whoever it woke may
	// have had the processor meanwhile.
	turnLongest = 100 * time.Microsecond
)

// A tail is the records of an answer that reach the end of their partition.
type tail struct {
	of       *repl.Audience
	from, to wire.Offset
}

// A ticket is a place in the line. It holds for as long as f has not been resumed.
type ticket struct {
	f       *fetch
	resumed uint64
}

// crowded reports whether f, which has found enough, is one of a crowd and can wait for its turn.
func (f *fetch) crowded() bool {
	return f.b.linePace != nil && !f.lined && slices.ContainsFunc(f.tails, func(t tail) bool { return t.of.Size() >= crowd })
}

// lineUp parks f until its turn comes or its time is up. If no more can be parked it is answered.
func (f *fetch) lineUp() {
	b, at := f.b, ticket{f, f.resumed.Load()}
	if !b.lot.enter(f, b.time().Mono) {
		f.answer()
		return
	}
	f.drop()
	f.lined, f.awaits = true, 0
	f.sleep()
	select {
	case b.line <- at:
	default: // it is full of tickets that hold no more
		f.wake()
	}
}

// callUp answers who has that ticket, and returns how long the line then stands still.
func (b *Broker) callUp(at ticket) time.Duration {
	f := at.f
	if f.resumed.Load() != at.resumed || !f.state.CompareAndSwap(parked, looking) {
		return 0
	}
	began := b.time().Mono
	b.resume(f)
	now := b.time()
	return b.linePace.rest(int64(turnCost*min(now.Mono-began, turnLongest)), b.count.batches.Load(), now)
}

func (b *Broker) runLine(ctx context.Context) {
	for {
		select {
		case at := <-b.line:
			time.Sleep(b.callUp(at))
		case <-ctx.Done():
			return
		}
	}
}
