package producer

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A sender stages batches of one record by hand.
type sender struct {
	t    *testing.T
	p    *State
	next wire.Offset
	now  mem.Now
}

func newSender(t *testing.T, limits Limits) *sender {
	return &sender{t: t, p: New(limits), now: at(1000)}
}

// send stages a batch of n records and expects it at offset want with code; -1
// stands for a duplicate that is no longer known.
func (s *sender) send(id wire.ProducerID, epoch int16, seq int32, n int, mark int, code wire.Code, want wire.Offset) {
	s.t.Helper()
	b := testBatch(s.t, id, epoch, seq, n, mark)
	dup, isDup, err := s.p.Stage(b, s.next, s.now, Rules{})
	if wire.CodeOf(err) != code {
		s.t.Fatalf("producer %d epoch %d sequence %d: %v, want %v", id, epoch, seq, err, code)
	}
	if err != nil {
		return
	}
	got := s.next
	if isDup {
		got = dup.First
	} else {
		s.next += wire.Offset(n)
	}
	if got != want {
		s.t.Fatalf("producer %d epoch %d sequence %d: offset %d, want %d", id, epoch, seq, got, want)
	}
}

func TestProducers(t *testing.T) {
	const ok = wire.CodeOK
	s := newSender(t, testLimits)
	s.send(-1, -1, -1, 2, 0, ok, 0) // no producer: no order asked
	s.send(7, 0, 1, 1, 0, wire.CodeUnknownProducer, 0)
	s.send(7, 0, 0, 3, 0, ok, 2)
	s.send(7, 0, 3, 2, 1, ok, 5)                          // merged before one commit
	s.send(7, 0, 0, 3, 0, ok, 2)                          // both again, before the commit
	s.send(7, 0, 3, 2, 1, ok, 5)                          //
	s.send(7, 0, 3, 2, 9, wire.CodeSequenceReused, 0)     // other records under the same sequences
	s.send(7, 0, 3, 1, 1, wire.CodeSequenceReused, 0)     // a part of them
	s.send(7, 0, 4, 5, 1, wire.CodeSequenceReused, 0)     // running into what is due
	s.send(7, 0, 6, 1, 1, wire.CodeOutOfOrderSequence, 0) // 5 is due
	s.p.Commit()
	for i := range int32(4) {
		s.send(7, 0, 5+i, 1, 2, ok, wire.Offset(7+i))
	}
	s.p.Commit()
	s.send(7, 0, 3, 2, 1, ok, 5)                          // the oldest of five
	s.send(7, 0, 0, 3, 0, ok, -1)                         // older: a duplicate at an unknown offset
	s.send(7, 1, 1, 1, 0, wire.CodeOutOfOrderSequence, 0) // a new epoch begins at 0
	s.send(7, 1, 0, 1, 0, ok, 11)
	s.send(7, 0, 9, 1, 0, wire.CodeFencedProducer, 0)
	s.send(7, 1, 0, 1, 0, ok, 11)

	// A dropped append leaves no trace: neither of the old producer nor of the new.
	s.p.Commit()
	before := s.p.Encode(orders3, 0)
	s.send(7, 1, 1, 1, 5, ok, 12)
	s.send(7, 2, 0, 1, 5, ok, 13)
	s.send(8, 0, 0, 1, 5, ok, 14)
	s.send(8, 0, 1, 1, 5, ok, 15)
	s.p.Drop()
	if !bytes.Equal(s.p.Encode(orders3, 0), before) || s.p.Len() != 1 {
		t.Fatal("a dropped append changed the state")
	}
}

// TestFirstProduceOutOfOrder: the batch that failed and is still to come must
// not be overtaken by the one sent after it.
func TestFirstProduceOutOfOrder(t *testing.T) {
	s := newSender(t, testLimits)
	s.send(7, 0, 17, 5, 1, wire.CodeUnknownProducer, 0)
	s.send(7, 0, 0, 17, 0, wire.CodeOK, 0)
	s.send(7, 0, 17, 5, 1, wire.CodeOK, 17)
}

func TestSequenceWrap(t *testing.T) {
	s := newSender(t, testLimits)
	s.send(7, 0, 0, 1, 0, wire.CodeOK, 0)
	s.p.Commit()
	x := s.p.byID[7]
	x.batches[0].seq = math.MaxInt32 - 2 // as if two thousand million records had gone
	s.send(7, 0, math.MaxInt32-1, 4, 1, wire.CodeOK, 1)
	s.send(7, 0, math.MaxInt32-1, 4, 1, wire.CodeOK, 1)
	s.send(7, 0, 3, 1, 2, wire.CodeOutOfOrderSequence, 0)
	s.send(7, 0, 2, 1, 2, wire.CodeOK, 5)
	s.send(7, 0, math.MaxInt32, 1, 3, wire.CodeSequenceReused, 0)
	s.send(7, 0, math.MaxInt32-10, 2, 3, wire.CodeOK, -1)
}

// TestProducerEpochs: the greatest epoch leaves no higher one; a lower one is
// fenced for good, so a producer that used them all needs a new id.
func TestProducerEpochs(t *testing.T) {
	s := newSender(t, testLimits)
	s.send(7, math.MaxInt16, 0, 1, 0, wire.CodeOK, 0)
	s.send(7, 0, 0, 1, 0, wire.CodeFencedProducer, 0)
	s.send(8, 0, 0, 1, 0, wire.CodeOK, 1)
}

func TestProducerRetention(t *testing.T) {
	s := newSender(t, Limits{Max: 100, Retention: time.Second})
	s.send(7, 0, 0, 1, 0, wire.CodeOK, 0)
	s.send(7, 0, 1, 1, 1, wire.CodeOK, 1)
	s.p.Commit()
	s.now = at(2000) // exactly the retention: still known
	s.send(7, 0, 1, 1, 1, wire.CodeOK, 1)
	s.p.Commit()
	s.now = at(2001)
	s.send(7, 0, 1, 1, 1, wire.CodeUnknownProducer, 0) // no silent second copy
	s.send(7, 0, 2, 1, 2, wire.CodeUnknownProducer, 0)
	if s.p.Len() != 0 {
		t.Fatalf("%d producers known", s.p.Len())
	}
}

// TestProducerBound sends 100,000 ids. None is forgotten within the retention, and
// those beyond the limit get BUSY.
func TestProducerBound(t *testing.T) {
	const most = 1000
	s := newSender(t, Limits{Max: most, Retention: time.Second})
	b := testBatch(t, 1, 0, 0, 1, 0)
	refused := 0
	for id := range wire.ProducerID(100_000) {
		b.SetProducer(id+1, 0, 0)
		s.now = at(1000 + int64(id)/100) // 100 new ones a ms, 1,000 kept for a second
		_, _, err := s.p.Stage(b, wire.Offset(id), s.now, Rules{})
		switch {
		case err == wire.CodeBusy:
			refused++
		case err != nil:
			t.Fatal(err)
		}
		s.p.Commit()
		if s.p.Len() > most {
			t.Fatalf("%d producers known, at most %d may be", s.p.Len(), most)
		}
	}
	if refused != 100_000-most {
		t.Fatalf("%d refused, want all but %d", refused, most)
	}
	b.SetProducer(1, 0, 0)
	if dup, isDup, err := s.p.Stage(b, 5, s.now, Rules{}); !isDup || dup.First != 0 || err != nil {
		t.Fatalf("the first one is forgotten within its retention: %+v, %v, %v", dup, isDup, err)
	}
	s.now = at(10_000)
	s.send(500_000, 0, 0, 1, 0, wire.CodeOK, s.next)
}

func FuzzProducers(f *testing.F) {
	p := New(testLimits)
	f.Add([]byte(nil))
	f.Add(p.Encode(orders3, 5))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, _, at, err := Decode(b, testLimits)
		if err != nil {
			return
		}
		again, _, of, err := Decode(p.Encode(orders3, at), testLimits)
		if err != nil || of != at || again.Len() != p.Len() {
			t.Fatalf("encoded again: %v", err)
		}
	})
}
