package group

import (
	"fmt"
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
		if s.Lock <= 0 || s.MaxDeliveries < 0 || s.MaxRecords > state.MaxRecords || s.ResetAge < 0 || len(s.Backoff) > maxBackoffSteps {
			t.Fatalf("the settings %+v are out of range", s)
		}
	})
}

func TestBackoffSetting(t *testing.T) {
	f := func(value, want string) {
		t.Helper()
		var s Settings
		err := s.Set(backoffSetting, &value)
		equal(t, "the stored value", s.share[backoffSetting], want)
		equal(t, "whether it is refused", err != nil, want == "")
	}
	f("1000,30000", "1000,30000")
	f("100,500,0", "100,500,0")
	f("1s, 30s,250,1m30s", "1000,30000,250,90000")
	for _, bad := range []string{"30,000", "1,000,000", "5, 000ms", "1,050", "-1s", "25h", "1us", "1s,", "30 s", "1,5s", "0,5s,30s", "1s, 1,500ms"} {
		f(bad, "")
	}
	released := Settings{share: map[string]string{backoffSetting: "30,000"}}
	equal(t, "a stored value", fmt.Sprint(released.Share().Backoff), "[30ms 0s]")
}

func TestStrictOrderBringsItsDefaults(t *testing.T) {
	s := Settings{share: map[string]string{orderSetting: "strict"}}
	describe := func() string {
		e := s.Share()
		return fmt.Sprint(e.ByKey, e.ResetEarliest, e.ReadCommitted, e.MaxDeliveries, e.Backoff[0] < e.Backoff[1])
	}
	equal(t, "the settings", describe(), "true true true 0 true")
	s.share[deliveriesSetting], s.share["share.auto.offset.reset"] = "7", "latest"
	equal(t, "the settings", describe(), "true false true 7 true")
	s.share["share.dead.letters"] = "false"
	_, err := s.Store("g")
	equal(t, "the refusal", wire.CodeOf(err), wire.CodeInvalidSetting)
}
