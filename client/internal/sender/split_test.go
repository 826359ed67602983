package sender

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestSplitKeepsSequences(t *testing.T) {
	s := newQueueScript()
	s.addOf(6)
	s.add(2)
	s.want(t, s.send(), "0:1/0 1:1/6 2:1/7")
	s.respond(0, wire.CodeTooLarge) // becomes 3, 4 and 5, of two records each
	s.respond(1, wire.CodeOutOfOrderSequence)
	s.now += time.Minute
	s.want(t, s.send(), "") // 2 is still in flight
	s.respond(2, wire.CodeOutOfOrderSequence)
	s.now += time.Minute
	s.want(t, s.send(), "3:1/0 4:1/2 5:1/4 1:1/6 2:1/7")
	for i := range 5 {
		s.respond(i+1, nil)
	}
	s.want(t, s.outcomes(), "3 4 5 1 2")
	s.add(1)
	s.want(t, s.send(), "6:1/8")
}

func TestSplitNeedsNoBackoff(t *testing.T) {
	s := newQueueScript()
	s.addOf(8)
	s.want(t, s.send(), "0:1/0")
	s.respond(0, wire.CodeTooLarge)
	s.want(t, s.send(), "1:1/0 2:1/3 3:1/6")
	s.respond(1, wire.CodeTooLarge)
	s.respond(2, wire.CodeTooLarge)
	s.respond(3, wire.CodeTooLarge) // of two records: any lower limit is known by now
	s.want(t, s.send(), "4:1/0 5:1/1 6:1/2 7:1/3 8:1/4")
}

func TestSplitBetweenOtherFailures(t *testing.T) {
	s := newQueueScript()
	s.add(1)
	s.addOf(2)
	s.add(1)
	s.want(t, s.send(), "0:1/0 1:1/1 2:1/3")
	s.respond(1, wire.CodeTooLarge) // becomes 3 and 4
	s.respond(2, errLost)           // may be taken yet, behind 3 and 4
	s.respond(0, wire.CodeBusy)
	s.now += time.Minute
	s.want(t, s.send(), "0:1/0 3:1/1 4:1/2 2:1/3")
	for _, i := range []int{2, 4, 3, 0} {
		s.respond(i, nil)
	}
	s.want(t, s.outcomes(), "0 3 4 2")
}

func TestOversizedRecordFailsAlone(t *testing.T) {
	s := newQueueScript()
	s.addOf(2)
	s.add(1)
	s.want(t, s.send(), "0:1/0 1:1/2")
	s.respond(0, wire.CodeTooLarge) // becomes 2 and 3
	s.respond(1, wire.CodeOutOfOrderSequence)
	s.now += time.Minute
	s.want(t, s.send(), "2:1/0 3:1/1 1:1/2")
	s.respond(2, wire.CodeTooLarge)
	s.respond(3, wire.CodeUnknownProducer)
	s.respond(1, wire.CodeUnknownProducer)
	s.want(t, s.outcomes(), "2!")
	s.q.adopt(9, 0)
	s.now += time.Minute
	s.want(t, s.send(), "3:9/0 1:9/1")
	s.respond(3, nil)
	s.respond(1, nil)
	s.want(t, s.outcomes(), "3 1")
}

func TestNoSplitInDoubtOrAfterFailure(t *testing.T) {
	f := func(want string, before func(s *queueScript)) {
		t.Helper()
		s := newQueueScript()
		s.addOf(4)
		s.send()
		before(s)
		s.respond(0, wire.CodeTooLarge)
		s.want(t, s.outcomes(), want)
		if len(s.all) != 1 || !s.q.idle() {
			t.Fatalf("%d batches, %d in the queue", len(s.all), len(s.q.batches))
		}
	}

	f("0?", func(s *queueScript) { s.respond(0, errLost); s.now += time.Minute; s.send() })
	f("0?", func(s *queueScript) { s.q.expire(time.Hour, time.Second, func(b *batch) { b.abandoned = true }) })
	f("0!", func(s *queueScript) { s.q.failAll(wire.CodeTopicRecreated) })
}

func TestSplittingEnds(t *testing.T) {
	s := newQueueScript()
	s.addOf(100)
	var failed, id int
	for round := 0; !s.q.idle(); round++ {
		if round > 2*100 {
			t.Fatalf("%d records left", 100-failed)
		}
		s.send()
		for i, b := range s.all {
			if b.state == inFlight {
				s.respond(i, wire.CodeTooLarge)
			}
		}
		for b := s.q.pop(); b != nil; b = s.q.pop() {
			if failed += int(b.count); b.count != 1 || b.inDoubt || b.attempts > 8 { // 1 and log₂ 100
				t.Fatalf("%d records failed together after %d attempts, in doubt %v", b.count, b.attempts, b.inDoubt)
			}
		}
		if s.q.needsID() {
			id++
			s.q.adopt(wire.ProducerID(id), 0)
		}
	}
	if failed != 100 {
		t.Fatalf("%d records failed", failed)
	}
}

func TestSplitWithoutSequences(t *testing.T) {
	s := newQueueScript()
	s.q.idempotent, s.q.window = false, 1
	s.addOf(2)
	s.add(1)
	s.want(t, s.send(), "0:-1/-1")
	s.respond(0, wire.CodeTooLarge)
	s.want(t, s.send(), "2:-1/-1")
	s.respond(2, wire.CodeTooLarge)
	s.want(t, s.outcomes()+" "+s.send(), "2! 3:-1/-1")
	s.respond(3, nil)
	s.want(t, s.outcomes()+" "+s.send(), "3 1:-1/-1")
}

// TestSplitRecords: pieces hold the same records with their callbacks, costs
// and sequences, none larger than half unless it has one record.
func TestSplitRecords(t *testing.T) {
	f := func(codec wire.Codec, seq int32, sizes ...int) {
		t.Helper()
		q := &queue{topic: &topic{pool: testPool, batchBytes: 1 << 20}, id: wire.PartitionID{Topic: 2000}, idempotent: true}
		o := &Config{Codec: codec, BatchBytes: 1 << 20}
		b := &batch{queue: q, state: ready, builder: q.builder(o), seq: seq, numbered: true, attempts: 3, created: 7, err: wire.CodeTooLarge}
		var called []int
		var records []Record
		for i, n := range sizes {
			r := Record{Value: make([]byte, n), Time: time.UnixMilli(int64(1000 - i%3)), Headers: []wire.Header{{Key: []byte("h")}}}
			switch i % 3 {
			case 1:
				r.Key, r.Headers = []byte{}, nil
			case 2:
				r.Key, r.Value = []byte("k"), nil
			}
			records = append(records, r)
			if ok, err := b.builder.Add(r.Time.UnixMilli(), r.Key, r.Value, r.Headers); !ok {
				t.Fatal(err)
			}
			b.callbacks.add(callbackFunc(func(Ack, error) { called = append(called, i) }))
			b.cost += Cost(&r)
			b.count++
		}
		whole := b.builder.Len()
		b.buf, _ = b.builder.Build()
		q.batches = []*batch{{}, b, {}}
		q.split(b, func() *batch { return &batch{queue: q, builder: q.builder(o)} })

		pieces := q.batches[1 : len(q.batches)-1]
		if q.topic.batchBytes != whole/2 || len(pieces) < 2 {
			t.Fatalf("%d pieces, limit %d, whole %d", len(pieces), q.topic.batchBytes, whole)
		}
		var read int
		for _, p := range pieces {
			if n := p.builder.Len(); n > whole/2 && p.count > 1 {
				t.Fatalf("%d records in %d bytes, the whole was %d", p.count, n, whole)
			}
			if p.seq != wire.NextSequence(seq, int32(read)) || !p.numbered || p.state != ready || p.created != 7 || p.attempts != 3 || p.err == nil {
				t.Fatalf("record %d: %+v", read, p)
			}
			if p.count != p.callbacks.records || int(p.count) != p.builder.Count() {
				t.Fatalf("count %d, callbacks %d, records %d", p.count, p.callbacks.records, p.builder.Count())
			}
			b.cost -= p.cost
			p.buf, _ = p.builder.Build()
			if err := wire.Batch(p.buf.B).Records(new(wire.Decoder), func(r *wire.Record) error {
				w := records[read]
				if r.Time != w.Time.UnixMilli() || !same(r.Key, w.Key) || !same(r.Value, w.Value) || len(r.Headers) != len(w.Headers) {
					t.Fatalf("record %d: %+v, want %+v", read, r, w)
				}
				read++
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			ack, err := p.outcome(failureCause)
			p.callbacks.report(ack, nil, err)
		}
		if b.cost != 0 || read != len(sizes) || !slices.IsSorted(called) || len(called) != len(sizes) {
			t.Fatalf("cost %d left, %d records, callbacks %v", b.cost, read, called)
		}
	}

	f(wire.None, 0, 0, 0)
	f(wire.None, 5, 100, 100, 100, 100, 100, 100, 100)
	f(wire.None, math.MaxInt32-1, 10, 10, 10, 10) // sequences begin again at 0
	f(wire.None, 0, 10_000, 0, 0, 0)
	f(wire.None, 0, 0, 0, 0, 10_000)
	f(wire.None, 0, 0, 10_000, 0, 10_000)
	f(wire.Gzip, 9, 1000, 1000, 1000, 1000, 1000)
	f(wire.Zstd, 9, slices.Repeat([]int{300}, 700)...)
}

// same tells null from empty.
func same(a, b []byte) bool { return string(a) == string(b) && (a == nil) == (b == nil) }
