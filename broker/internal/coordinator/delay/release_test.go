package delay

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestOnlyABusyTargetCollectsRecords(t *testing.T) {
	f := func(apart int64, valueBytes, maxReleases int, maxLate int64) {
		t.Helper()
		r := newRig(t)
		var ids []wire.DelayID
		for i := range int64(500) {
			ids = append(ids, r.schedule(wire.CodeOK, 0, wire.Record{Value: make([]byte, valueBytes)}, 10+i*apart)...)
		}
		r.Advance(time.Duration(500*apart)*time.Millisecond + time.Second)
		late, releases := int64(0), 0
		for i, id := range ids {
			late = max(late, int64(r.targets[0].records[i].Offset)-id.Due)
		}
		r.inspect(func(m *machine) { releases = m.targets[0].attempt })
		if releases > maxReleases || late > maxLate {
			t.Errorf("%d ms apart: %d releases, up to %d ms late; want at most %d and %d", apart, releases, late, maxReleases, maxLate)
		}
	}
	f(2, 1, 56, collectMillis+2)
	f(2*collectMillis, 1, 500, 2)
	f(0, 20_000, 11, 2)
}
