package delay

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func (r *rig) export(want wire.Code, remove []wire.MovedDelay) (records []wire.MovedDelay) {
	r.t.Helper()
	r.expect(want, func(done func(error)) {
		r.c.Export(&wire.ExportDelaysRequest{Target: wire.PartitionID{Topic: 2000}, Remove: remove}, func(resp *wire.ExportDelaysResponse, err error) {
			records = resp.Records
			done(err)
		})
	})
	return records
}

func (r *rig) receive(want wire.Code, records []wire.MovedDelay, fence error) {
	r.t.Helper()
	r.expect(want, func(done func(error)) {
		r.c.Import(&peer.ImportDelaysRequest{Target: wire.PartitionID{Topic: 2000}, Records: records}, func() error { return fence }, done)
	})
}

func TestMoveSurvivesRepeatsAndFailovers(t *testing.T) {
	from, to := newRig(t), newRig(t)
	var want []wire.DelayID
	requests := map[wire.DelayID]int64{}
	for i := range int64(150) {
		for _, id := range from.schedule(wire.CodeOK, 0, wire.Record{Time: i, Value: make([]byte, 6000)}, 1000+i*37%500, 1000+i*91%500, 1400) {
			want, requests[id] = append(want, id), i
		}
	}
	slices.SortFunc(want, func(a, b wire.DelayID) int { return rank{a.Due, a.Serial}.compare(rank{b.Due, b.Serial}) })
	from.export(wire.CodeBusy, nil)
	from.mirroring.Role, to.mirroring.Role = coord.MirrorSealed, coord.MirrorTarget
	from.cancel(want[0], wire.CodeReadOnly)
	for records := from.export(wire.CodeOK, nil); len(records) > 0; records = from.export(wire.CodeOK, records) {
		for range 2 {
			to.receive(wire.CodeOK, records, nil)
			to.Elect()
			to.wantAfter(2*time.Second, 0)
		}
		to.receive(wire.CodeBusy, records, wire.CodeBusy)
		from.export(wire.CodeOK, records)
		from.Compact()
		from.Elect()
		from.wantAfter(2*time.Second, 0)
	}
	to.receive(wire.CodeInvalidRequest, []wire.MovedDelay{{Body: []byte("short")}}, nil)
	from.mirroring.Role, to.mirroring.Role = coord.MirrorNone, coord.MirrorNone
	from.wantAfter(2*time.Second, 0)
	to.Advance(2 * time.Second)
	if got := to.targets[0].records; !slices.EqualFunc(got, want, func(rec wire.Record, id wire.DelayID) bool { return rec.Time == requests[id] }) {
		t.Fatalf("%d records were delivered; want %d, in order", len(got), len(want))
	}
}

func TestExportSettlesReleaseInFlight(t *testing.T) {
	for verdict, want := range map[error]int{nil: 1, wire.CodeReadOnly: 2} {
		r := newRig(t)
		r.targets[0].refuse = wire.CodeTimeout
		r.schedule(wire.CodeOK, 0, wire.Record{}, 0, 60_000)
		r.Advance(time.Second)
		r.mirroring.Role = coord.MirrorSealed
		r.export(wire.CodeBusy, nil)
		r.targets[0].refuse = verdict
		r.Advance(time.Second)
		r.Elect()
		r.Advance(time.Second)
		if got := len(r.export(wire.CodeOK, nil)); got != want {
			t.Errorf("after the response %v, %d records move; want %d", verdict, got, want)
		}
	}
}
