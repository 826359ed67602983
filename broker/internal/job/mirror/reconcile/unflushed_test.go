package reconcile

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestFlushBounds(t *testing.T) {
	f := func(mode string, tail tailSummary, want bool) {
		t.Helper()
		settings := []wire.Setting{{Key: "flush", Value: mode}, {Key: "flush.bytes", Value: "4KiB"}, {Key: "flush.interval", Value: "1s"}}
		if got := flushBoundsOf(settings).allow(tail); got != want {
			t.Errorf("flush=%s allows %+v: %v", mode, tail, got)
		}
	}
	f("async", tailSummary{bytes: 8192, first: 1000, lastSeen: 12000}, true)
	f("async", tailSummary{bytes: 8193}, false)
	f("async", tailSummary{bytes: 1, first: 1000, lastSeen: 12001}, false)
	f("async", tailSummary{bytes: 1, flushed: true}, false)
	f("sync", tailSummary{bytes: 1}, false)
}
