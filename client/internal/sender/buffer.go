package sender

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// A buffer accounts for the records whose callbacks have not run. Sender.mu guards it.
type buffer struct {
	limit, used int64    // bytes, as Cost counts them
	freed       signal   // after each group of callbacks
	emptied     signal   // when used is 0 and no callback runs
	refused     []*topic // a broker has told these to wait, and they still have records here
}

// space returns the bytes that t may add. A topic can fill the buffer before its first refusal
// arrives, so the others may then exceed the limit: by a quarter for each, and by half at most.
func (b *buffer) space(t *topic) int64 {
	var extra int64
	if !t.refused {
		for _, other := range b.refused {
			extra += min(other.buffered, b.limit/4)
		}
	}
	return b.limit - b.used + min(extra, b.limit/2)
}

func (b *buffer) take(t *topic, n int64) {
	b.used += n
	t.buffered += n
}

func (b *buffer) give(t *topic, n int64) {
	b.used -= n
	t.buffered -= n
	if t.refused && t.buffered == 0 {
		t.refused = false
		b.refused = slices.DeleteFunc(b.refused, func(other *topic) bool { return other == t })
	}
}

// noteResult takes the result of one batch of t. A BUSY has a log start only if it comes from
// backlog.bytes, a quota of stored bytes or the audit trail; under any other refusal the limit stays strict.
func (b *buffer) noteResult(t *topic, r *wire.ProduceResult) {
	if r.Code == wire.CodeBusy && r.LogStart >= 0 && !t.refused {
		t.refused = true
		b.refused = append(b.refused, t)
		b.freed.broadcast()
	}
}

// A signal wakes the goroutines that wait for an event, and costs nothing while none does.
type signal struct{ c chan struct{} }

// next returns a channel that the next broadcast closes.
func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) broadcast() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
