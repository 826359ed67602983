package checkpoint

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/wire"
)

func TestCompactionWaitsForTheSourcesFlush(t *testing.T) {
	var w flushWait
	f := func(version, second int64, stable, want wire.Offset) {
		t.Helper()
		bounds := []fetch.Bound{{Settled: stable}}
		if waits := w.lower(bounds, version, second*1000, time.Second); bounds[0].Settled != want || waits != (want < stable) {
			t.Errorf("at %d s: got %d, waits %t; want %d", second, bounds[0].Settled, waits, want)
		}
	}
	f(1, 0, 10, 0)
	f(1, 4, 10, 0)
	f(1, 8, 10, 0)
	f(1, 11, 20, 0)
	f(1, 12, 30, 10)
	f(1, 16, 30, 10)
	f(1, 20, 30, 10)
	f(1, 24, 30, 30)
	f(1, 900, 40, 30)
	f(1, 904, 40, 30)
	f(1, 908, 40, 30)
	f(2, 912, 40, 30) // these may be other records
	f(2, 916, 40, 30)
	f(2, 920, 40, 30)
	f(2, 924, 40, 40)
	f(2, 925, 50, 40)
	f(2, 5000, 50, 40) // the source was down, or its clock has jumped
	f(2, 100, 50, 40)
	f(2, 200, 50, 40)
	f(2, 300, 50, 50) // rare cuts still end the wait
}
