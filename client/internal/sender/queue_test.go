package sender

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

// A queueScript drives a queue, and describes its state in one line.
type queueScript struct {
	q   *queue
	all []*batch
	now time.Duration
}

func newQueueScript() *queueScript {
	q := &queue{topic: &topic{pool: testPool, name: "t", batchBytes: 1 << 20}, id: wire.PartitionID{Topic: 2000}, window: 5, idempotent: true, producer: wire.NoProducer}
	q.adopt(1, 0)
	return &queueScript{q: q}
}

// add appends n batches of one record each.
func (s *queueScript) add(n int) {
	for range n {
		s.addOf(1)
	}
}

// addOf appends a batch of n records of a thousand bytes.
func (s *queueScript) addOf(n int) {
	b := s.fresh()
	for range n {
		b.builder.Add(0, nil, make([]byte, 1000), nil)
	}
	b.callbacks, b.count, b.created, b.state = callbacks{records: int32(n), singles: make([]Callback, n)}, int32(n), s.now, ready
	s.q.batches = append(s.q.batches, b)
}

// fresh returns an empty batch, which has the next number.
func (s *queueScript) fresh() *batch {
	b := &batch{queue: s.q, builder: wire.NewBuilder(wire.BuilderOptions{Topic: s.q.id.Topic})}
	s.all = append(s.all, b)
	return b
}

// send sends the due batches, and lists them as number:producer/sequence.
func (s *queueScript) send() string {
	var sent []string
	for {
		b, _ := s.q.due(s.now, 0)
		if b == nil {
			return strings.Join(sent, " ")
		}
		if b.buf == nil {
			b.buf, _ = b.builder.Build()
			if s.q.idempotent {
				wire.Batch(b.buf.B).SetProducer(s.q.producer, s.q.epoch, b.nextSeq(s.q))
			}
		}
		s.q.markSent(b)
		for i := range s.all {
			if s.all[i] == b {
				id, _, seq := wire.Batch(b.buf.B).Producer()
				sent = append(sent, fmt.Sprintf("%d:%d/%d", i, id, seq))
			}
		}
	}
}

// nextSeq is the sequence that markSent will assign.
func (b *batch) nextSeq(q *queue) int32 {
	if b.numbered {
		return b.seq
	}
	return q.nextSeq
}

func (s *queueScript) respond(i int, err error) {
	_, split := s.q.applyResult(s.all[i], err, s.now, func(n int, hint time.Duration) time.Duration { return max(time.Duration(n)*time.Second, hint) })
	if split {
		s.q.split(s.all[i], s.fresh)
	}
}

// outcomes pops the finished batches. It marks failures with !, or with ? if in doubt.
func (s *queueScript) outcomes() string {
	var out []string
	for b := s.q.pop(); b != nil; b = s.q.pop() {
		for i := range s.all {
			if s.all[i] != b {
				continue
			}
			mark := ""
			if b.state == failed {
				mark = "!"
				if b.inDoubt {
					mark = "?"
				}
			}
			out = append(out, fmt.Sprint(i, mark))
		}
	}
	return strings.Join(out, " ")
}

func (s *queueScript) want(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

var errLost = fmt.Errorf("%w: test", wire.ErrConnLost)

func TestQueueRetriesInOrderAfterAllResponses(t *testing.T) {
	s := newQueueScript()
	s.add(7)
	s.want(t, s.send(), "0:1/0 1:1/1 2:1/2 3:1/3 4:1/4")
	s.respond(0, wire.CodeNotLeader)
	s.respond(1, wire.CodeUnknownProducer) // the echo of 0's refusal, not a lost producer
	s.respond(2, wire.CodeOutOfOrderSequence)
	s.now += time.Minute
	s.want(t, s.send(), "") // 3 and 4 are still in flight
	s.respond(4, errLost)
	s.respond(3, errLost)
	s.want(t, s.send(), "") // back-off
	s.now += time.Minute
	s.want(t, s.send(), "0:1/0 1:1/1 2:1/2 3:1/3 4:1/4")
	for i := range 4 {
		s.respond(3-i, nil)
	}
	s.want(t, s.outcomes(), "0 1 2 3")
	s.respond(4, nil)
	s.want(t, s.outcomes(), "4")
	s.want(t, s.send(), "5:1/5 6:1/6")
}

func TestWindowStartsAtOldestUnfinishedBatch(t *testing.T) {
	s := newQueueScript()
	s.add(9)
	s.send()
	for i := 1; i < 5; i++ {
		s.respond(i, nil)
	}
	s.want(t, s.outcomes()+s.send(), "") // a retry of 0 would still need its offset
	s.respond(0, nil)
	s.want(t, s.outcomes(), "0 1 2 3 4")
	s.want(t, s.send(), "5:1/5 6:1/6 7:1/7 8:1/8")
}

func TestForgottenProducerRenumbers(t *testing.T) {
	s := newQueueScript()
	s.add(4)
	s.want(t, s.send(), "0:1/0 1:1/1 2:1/2 3:1/3")
	s.respond(0, nil)
	s.want(t, s.outcomes(), "0")
	for i := 1; i < 4; i++ {
		s.respond(i, wire.CodeUnknownProducer)
	}
	s.now += time.Minute
	s.want(t, s.send(), "") // under the old id nothing more
	s.q.adopt(9, 0)         // all were refused for certain: they may go under a new one
	s.want(t, s.send(), "1:9/0 2:9/1 3:9/2")
}

func TestBatchInDoubtIsNotRenumbered(t *testing.T) {
	s := newQueueScript()
	s.add(4)
	s.send()
	s.respond(0, errLost)
	s.respond(1, wire.CodeBusy)
	s.respond(2, errLost)
	s.respond(3, wire.CodeBusy)
	s.now += time.Minute
	s.want(t, s.send(), "0:1/0 1:1/1 2:1/2 3:1/3")
	for i := range 4 {
		s.respond(i, wire.CodeUnknownProducer)
	}
	s.q.adopt(9, 0)
	s.want(t, s.outcomes(), "0? 1! 2?")
	s.now += time.Minute
	s.want(t, s.send(), "3:9/0")
}

func TestFailedBatchLeavesNoSequenceGap(t *testing.T) {
	s := newQueueScript()
	s.add(4)
	s.want(t, s.send(), "0:1/0 1:1/1 2:1/2 3:1/3")
	s.respond(0, nil)
	s.respond(1, wire.CodeTooLarge)
	s.want(t, s.outcomes(), "0 1!")
	s.respond(2, wire.CodeOutOfOrderSequence)
	s.respond(3, wire.CodeOutOfOrderSequence)
	s.now += time.Minute
	s.want(t, s.send(), "")
	if !s.q.needsID() {
		t.Fatal("no fresh id wanted")
	}
	s.q.adopt(9, 0)
	s.want(t, s.send(), "2:9/0 3:9/1")
}

func TestRenumberingCopiesSharedBytes(t *testing.T) {
	s := newQueueScript()
	s.add(1)
	s.want(t, s.send(), "0:1/0")
	sending := s.all[0].buf.Retain()
	was := bytes.Clone(sending.B)
	s.respond(0, wire.CodeUnknownProducer)
	s.now += time.Minute
	s.q.adopt(9, 0)
	s.want(t, s.send(), "0:9/0")
	if !bytes.Equal(sending.B, was) || bytes.Equal(s.all[0].buf.B, was) {
		t.Fatal("the bytes being sent were changed")
	}
	sending.Release()
}

func TestQueueExpiry(t *testing.T) {
	s := newQueueScript()
	s.add(1)
	s.want(t, s.send(), "0:1/0")
	s.now = time.Second
	s.add(1)
	s.now = 10 * time.Second
	var added []*batch
	giveUp := func(b *batch) { b.abandoned = true; added = append(added, b) }
	if next := s.q.expire(s.now, 10*time.Second, giveUp); next != 11*time.Second || len(added) != 1 {
		t.Fatalf("next %v, added up %d", next, len(added))
	}
	s.want(t, s.outcomes(), "") // it is in flight: its place stays taken
	s.now = 11 * time.Second
	s.q.expire(s.now, 10*time.Second, giveUp)
	s.respond(0, nil)
	s.want(t, s.outcomes(), "0 1!")
	if !errors.Is(s.all[1].err, retry.ErrTimeout) {
		t.Fatal(s.all[1].err)
	}
}

func TestQueueFailAll(t *testing.T) {
	s := newQueueScript()
	s.add(2)
	s.send()
	s.add(1)
	s.q.failAll(wire.CodeTopicRecreated)
	s.respond(0, errLost)
	s.respond(1, wire.CodeTopicRecreated)
	s.want(t, s.outcomes(), "0? 1! 2!")
}
