package producer

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestEpochDecidesWhatMayFollow(t *testing.T) {
	f := func(b wire.Batch, r Rules, wantDup bool, want wire.Code) {
		t.Helper()
		p := replay([]wire.Batch{testBatch(t, 7, 1, 0, 3, 0)})
		if _, dup, err := p.Stage(b, 3, at(1), r); dup != wantDup || wire.CodeOf(err) != want {
			t.Errorf("duplicate %t, %v; want %t, %v", dup, err, wantDup, want)
		}
	}
	oldMarker := wire.Marker{Producer: 7, Number: 1}.Batch(orders3, 1)

	f(testBatch(t, 7, 1, 0, 1, 0), Rules{}, false, wire.CodeSequenceReused)     // only a new epoch starts again
	f(testBatch(t, 7, 2, 3, 1, 0), Rules{}, false, wire.CodeOutOfOrderSequence) // and it must
	f(testBatch(t, 7, 2, 1, 1, 0), Rules{}, false, wire.CodeOutOfOrderSequence)
	f(oldMarker, Rules{}, false, wire.CodeFencedProducer)
	f(oldMarker, Rules{Txn: 1}, true, wire.CodeOK)
}

// A new epoch follows an open transaction if replay has skipped a damaged marker.
func TestOnlyANewEpochBeginsAnotherTransaction(t *testing.T) {
	f := func(epoch int16, wantFirst wire.Offset, wantAborted int) {
		t.Helper()
		p := replay([]wire.Batch{
			build(t, wire.BuilderOptions{Producer: 7, Transactional: true}, 1, 0),
			build(t, wire.BuilderOptions{Producer: 7, Transactional: true, ProducerEpoch: epoch, BaseSequence: 1}, 1, 0),
		})
		open, aborted := p.Txns().Open(), p.Txns().Aborted(nil, 0, 2)
		if len(open) != 1 || open[0].First != wantFirst || p.byID[7].txn.first != wantFirst || len(aborted) != wantAborted {
			t.Errorf("open %v, aborted %v, producer %+v", open, aborted, p.byID[7].txn)
		}
	}

	f(0, 0, 0)
	f(1, 1, 1)
}

func TestRewoundSequenceKeepsToItsEpoch(t *testing.T) {
	cut := testBatch(t, 7, 1, 5, 1, 0)
	r := replay([]wire.Batch{cut}).Rewind(0)
	for epoch, want := range []int32{0, 5} {
		p := replay([]wire.Batch{wire.Marker{Producer: 7, Epoch: int16(epoch), Number: 1}.Batch(orders3, 1)})
		p.KeepRewound(r)
		if got := p.byID[7].next(); got != want {
			t.Errorf("epoch %d continues at sequence %d, want %d", epoch, got, want)
		}
	}
}

func TestReplayKeepsAProducerAcrossAClockJump(t *testing.T) {
	first, late := testBatch(t, 7, 0, 0, 1, 0), testBatch(t, 7, 0, 1, 1, 0)
	p := replay([]wire.Batch{first})
	late.Stamp(1, 0, 10*testLimits.Retention.Milliseconds(), false)
	p.Replay(late)
	if !p.Holds(first) {
		t.Error("the first batch is forgotten")
	}
}
