package txn

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// Two rigs with the same past stand for the time that a restore undid, and for
// the time after the restore.
func TestRestoreRepeatsNoIdentity(t *testing.T) {
	for _, inBackup := range []bool{false, true} {
		var survivor Producer
		for _, later := range []time.Duration{time.Second, time.Minute} {
			r := newRig(t)
			if inBackup {
				r.claim(V2)
			}
			r.Advance(later)
			r.Elect()
			p := r.claim(V2)
			r.add(p, ok, a)
			if survivor.TxnID != "" {
				r.end(survivor, true, wire.CodeFencedProducer)
			}
			survivor = p
		}
	}
}

func TestOutcomesOutliveTheProducerID(t *testing.T) {
	r := newRig(t)
	first := r.claim(V2)
	r.add(first, ok, a)
	unused := r.end(first, true, ok)
	for range 3 {
		r.Elect()
		p := r.claim(V2)
		r.add(p, ok, a)
		r.end(p, true, ok)
		r.end(first, true, ok)
		unused.Epoch = p.Epoch
		r.end(unused, true, wire.CodeFencedProducer)
	}
}

// A decision that survives the loss stands, and any other transaction aborts.
func TestLossOfCoordinatorRecordsFencesOnce(t *testing.T) {
	for _, protocol := range []Protocol{V1, V2} {
		for _, decided := range []bool{false, true} {
			r := newRig(t)
			old := r.claim(protocol)
			r.add(old, ok, a)
			if r.down = 1; decided {
				old = r.end(old, true, ok)
			}
			r.down, r.loss = 0, 1
			r.Elect()
			r.wantOutcomes(a, decided)
			r.add(old, wire.CodeFencedProducer, b)
			r.end(old, true, wire.CodeFencedProducer)
			r.init(old, wire.CodeFencedProducer)

			p := r.claim(protocol)
			r.add(p, ok, b)
			r.Elect()
			r.end(p, true, ok)
			r.wantOutcomes(b, true)
		}
	}
}
