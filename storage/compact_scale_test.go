package storage

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// appendKeys writes the keys from to to, in batches of 500.
func appendKeys(t *testing.T, l *Log, from, to int, value string) {
	var records []string
	for key := from; key < to; key++ {
		if records = append(records, fmt.Sprint(key, "=", value)); len(records) == 500 || key == to-1 {
			appendKeyed(t, l, records...)
			records = nil
		}
	}
}

func TestCompactMoreKeysThanTheMapHolds(t *testing.T) {
	const keys = 25_000 // the map holds under 10,000
	l, o := newTestLog(t, vfs.NewMemFS(1), Options{SegmentBytes: 100 << 10}), CompactOptions{MapBytes: 4 * minFilterBytes}
	wantValues := func(value string, want int) {
		t.Helper()
		records, got := committedRecords(t, l.View()), 0
		for _, r := range records {
			if strings.HasSuffix(r, value) {
				got++
			}
		}
		if len(records) != keys || got != want {
			t.Fatalf("%d records, %d of them %q; want %d and %d", len(records), got, value, keys, want)
		}
	}
	appendKeys(t, l, 0, 2000, "a")
	compactAll(t, l, o, 1)
	appendKeys(t, l, 2000, keys, "a")
	appendKeys(t, l, 1000, 3000, "b")
	noError(t, l.Roll())
	mustPoint(t, l)
	o.Stable = l.View().End()
	noError(t, runPass(l.PlanCompaction(o, at(1)), 1))
	wantValues("b", 2000) // after one pass

	appendKeys(t, l, 0, keys, "longer")
	compactAll(t, l, o, 1)
	wantValues("longer", keys)
}

func TestCompactMergesLeaderEpochs(t *testing.T) {
	l, live := newTestLog(t, vfs.NewMemFS(1), Options{}), int64(0)
	for epoch := range wire.Epoch(50) {
		noError(t, l.SetEpoch(epoch+1))
		appendKeys(t, l, 0, 500, "v")
		live = cmp.Or(live, l.View().Bytes())
		compactAll(t, l, CompactOptions{}, 1)
	}
	if v := l.View(); v.Bytes() > 3*live || len(v.sealed) > 1 {
		t.Fatalf("%d bytes in %d segments hold %d live bytes", v.Bytes(), len(v.sealed), live)
	}
}
