package coord

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestUnsetSegmentAge(t *testing.T) {
	f := func(want time.Duration, kvs ...string) {
		t.Helper()
		if c, _, err := parseSettings(set(kvs...)); err != nil || c.SegmentAge != want {
			t.Fatalf("%q: segment.age is %v, %v; want %v", kvs, c.SegmentAge, err, want)
		}
	}

	f(42 * time.Hour)
	f(time.Second, "retention.age=4s")
	f(time.Second, "retention.age=1s") // the lowest that the setting takes
	f(15*time.Minute, "kafka.retention.ms=3600000")
	f(7*day, "retention.age=90d")
	f(7*day, "retention.age=none")
	f(7*day, "retention.age=4s", "cleanup.policy=compact")
	f(time.Second, "retention.age=4s", "cleanup.policy=compact,delete")
	f(7*day, "retention.age=4s", "segment.age=7d")
}

func TestOnlyBuiltInPeriodsWait(t *testing.T) {
	f := func(own, inherited []wire.Setting, records, tombstones bool) {
		t.Helper()
		if c, _, err := parseSettings(own, inherited...); err != nil || c.RetentionWaits != records || c.TombstonesWait != tombstones {
			t.Fatalf("%q over %q: records wait: %t, tombstones: %t, %v", own, inherited, c.RetentionWaits, c.TombstonesWait, err)
		}
	}

	f(nil, nil, true, true)
	f(set("retention.age=7d"), nil, false, true)
	f(nil, set("retention.age=7d"), false, true)
	f(set("kafka.delete.retention.ms=86400000"), nil, true, false)
}

// A topic keeps its values when it moves under other defaults, but gains no override that nobody chose.
func TestPinned(t *testing.T) {
	f := func(level6 bool, from, to []wire.Setting, want ...string) {
		t.Helper()
		config, _, err := parseSettings(nil, from...)
		if err != nil {
			t.Fatal(err)
		}
		if level6 {
			config.revertToLevel6()
		}
		if got := pinned(config, nil, to); len(got) != len(want) || len(want) > 0 && got[0] != set(want...)[0] {
			t.Fatalf("from %q to %q pins %q, want %q", from, to, got, want)
		}
	}

	f(false, nil, nil)
	f(true, nil, nil)
	f(true, nil, set("flush=sync"))
	f(false, nil, set("flush=async"), "flush=sync")
	f(false, set("flush=async"), nil, "flush=async")
	f(true, set("retention.age=90d"), nil, "retention.age=90d")
	f(false, set("retention.age=7d"), nil, "retention.age=7d") // or it would wait for groups
	f(false, nil, set("retention.age=1h"), "retention.age=7d")
	f(false, set("time.max.ahead=none"), nil, "time.max.ahead=none")
}
