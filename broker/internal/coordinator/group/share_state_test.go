package group

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func (r *rig) commitMirrored(offsets []wire.GroupOffset) {
	r.t.Helper()
	r.do(func(done func(error)) { r.c.CommitMirrored(nobody, offsets, wire.CommitOrder{}, done) }).ok()
}

func TestSeekPassesNoPendingLetter(t *testing.T) {
	r := newRig(t, 1)
	r.seekShares(at(0, 5)).ok()
	equal(t, "whether a seek leaves a state", state.Is(r.fetch(0).Metadata), true)
	st, stored := state.State{Next: 9, OrderedFrom: -1, Runs: []state.Run{{First: 7, Length: 1, Kind: state.Rejected}}}, at(0, 0)
	stored[0].Offset, stored[0].Metadata = st.Encode()
	r.commitMirrored(stored)

	r.seekShares(at(0, 8)).want(wire.CodeBusy)
	r.commit(nobody, at(0, -1)).want(wire.CodeBusy)
	r.seekShares(at(0, 7)).ok() // the record is delivered again
}

func TestMirrorEndsAShareGroupWhoseNameWasReused(t *testing.T) {
	r := newRig(t, 1)
	r.seekShares(at(0, 5)).ok()
	r.commitMirrored(at(0, -1))
	r.describeShares().ok()
	r.commitMirrored(at(0, 6))
	r.describeShares().want(wire.CodeUnknownGroup)
	equal(t, "the error of a consumer", r.join("a").err, nil)
}

func FuzzSettings(f *testing.F) {
	f.Add(appendStrings(make([]byte, 8), "share.auto.offset.reset", "by_duration:P1DT2.5S", "share.backoff.ms", "1,2"))
	f.Fuzz(func(t *testing.T, value []byte) {
		s := DecodeSettings(coord.Item{Value: value}).Share()
		if s.Lock <= 0 || s.MaxDeliveries < 1 || s.MaxRecords > state.MaxRecords || s.ResetAge < 0 || len(s.Backoff) > maxBackoffSteps {
			t.Fatalf("the settings %+v are out of range", s)
		}
	})
}
