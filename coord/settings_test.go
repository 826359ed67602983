package coord

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// set turns "key=value" into settings.
func set(kvs ...string) []wire.Setting {
	var all []wire.Setting
	for _, kv := range kvs {
		key, value, _ := strings.Cut(kv, "=")
		all = append(all, wire.Setting{Key: key, Value: value})
	}
	return all
}

// valuesOf leaves out of c which of its settings a user has chosen.
func valuesOf(c TopicConfig) TopicConfig {
	c.chosen, c.RetentionWaits, c.TombstonesWait = 0, false, false
	return c
}

func TestSettings(t *testing.T) {
	f := func(want func(*TopicConfig), kvs ...string) {
		t.Helper()
		got, sorted, err := parseSettings(set(kvs...))
		c, _, _ := parseSettings(nil)
		want(&c)
		if err != nil || valuesOf(got) != valuesOf(c) {
			t.Fatalf("%q: %+v, %v; want %+v", kvs, got, err, c)
		}
		if !slices.IsSortedFunc(sorted, func(a, b wire.Setting) int { return strings.Compare(a.Key, b.Key) }) || len(sorted) != len(kvs) {
			t.Fatalf("%q is kept as %q", kvs, sorted)
		}
	}

	f(func(c *TopicConfig) {
		*c = TopicConfig{Flush: FlushSync, FlushBytes: 64 << 20, FlushInterval: time.Second, SegmentBytes: 1 << 30, SegmentAge: 42 * time.Hour,
			DedupWindow: time.Hour, RetentionAge: 7 * day, MaxBatchBytes: 1 << 20, IndexInterval: 4 << 10, ProducerRetention: day,
			MinISR: 1, MinRacks: 1, ReplicaLagTime: 5 * time.Second, TombstoneRetention: day, DirtyRatio: 0.5, MaxTimeAhead: time.Hour}
	})
	f(func(c *TopicConfig) { c.Flush = FlushAsync }, "flush=async")
	f(func(c *TopicConfig) {
		c.Flush, c.FlushBytes, c.FlushInterval = FlushInterval, 1<<20, 250*time.Millisecond
	},
		"flush=interval", "flush.interval=250ms", "flush.bytes=1MiB")
	f(func(c *TopicConfig) { c.SegmentBytes = 1_500_000_000 }, "segment.bytes=1.5GB")
	f(func(c *TopicConfig) { c.RetentionAge, c.RetentionBytes, c.SegmentAge = 0, 1<<40, 7*day }, "retention.age=none", "retention.bytes=1TiB")
	f(func(c *TopicConfig) { c.CacheBytes = 64 << 20 }, "cache.bytes=64MiB")
	f(func(c *TopicConfig) { c.RetentionAge, c.SegmentAge = 90*time.Minute, 90*time.Minute/4 }, "retention.age=1h30m", "retention.bytes=none")
	f(func(c *TopicConfig) { c.TimeType = AppendTime }, "time.type=append")
	f(func(c *TopicConfig) { c.MaxBatchBytes = 16<<20 - 64<<10 }, "max.batch.bytes=16711680") // the frame limit less 64 KiB
	f(func(c *TopicConfig) { c.SegmentBytes = 2047 << 20 }, "segment.bytes=2047MiB")
}

func TestSettingsRefused(t *testing.T) {
	f := func(message string, kvs ...string) {
		t.Helper()
		_, _, err := parseSettings(set(kvs...))
		if !errors.Is(err, wire.CodeInvalidSetting) || !strings.Contains(err.Error(), message) {
			t.Fatalf("%q: %v, want INVALID_SETTING with %q", kvs, err, message)
		}
	}

	f(`did you mean "retention.age"?`, "retention.ago=7d")
	f(`did you mean "flush.bytes"?`, "flush.byte=1MiB")
	f("valid settings are audit, audit.flush, backlog.bytes, backlog.groups", "compaction=on")
	f("valid settings are", "=")
	f("flush is set twice", "flush=sync", "time.type=event", "flush=sync")
	f("not one of async, interval, sync", "flush=always")
	f("not one of async, interval, sync", "flush=")
	f("not a size", "segment.bytes=1X")
	f("not a size", "segment.bytes=-1")
	f("not a size", "segment.bytes=none") // only limits can be none
	f("it takes 4KiB to 2047MiB", "segment.bytes=2GiB")
	f("it takes 4KiB to 2047MiB", "segment.bytes=4095", "max.batch.bytes=1KiB")
	f("it takes 1KiB to 16320KiB", "max.batch.bytes=16MiB")
	f("not a duration", "segment.age=7")
	f("it takes 1ms to 1h", "flush.interval=1us")
	f("it takes 1s to 36500d, or none", "retention.age=1ms")
	f("write none for no limit", "retention.age=0s")
	f("write none for no limit", "retention.bytes=0")
	f("a batch must fit in one segment", "segment.bytes=64KiB")
	f("at most 64 are allowed", "flush.bytes="+strings.Repeat("1", 65))
}

// TestSettingsBounds takes each number at its bounds and just outside, and
// expects what is accepted to be written so that it is accepted again.
func TestSettingsBounds(t *testing.T) {
	other := map[string]string{"segment.bytes": "max.batch.bytes=1KiB", "max.batch.bytes": "segment.bytes=2047MiB"}
	for _, s := range topicSettings {
		least, most, numbers := strings.Cut(strings.TrimSuffix(s.Bounds, ", or none"), " to ")
		values := strings.Split(strings.Replace(s.Bounds, "TIME", "2033-01-01", 1), ", ")
		if numbers {
			values = []string{least, most}
		}
		for _, v := range values {
			given := set(s.Key + "=" + v)
			if o, ok := other[s.Key]; ok {
				given = append(given, set(o)...)
			}
			c, _, err := parseSettings(given)
			if err != nil {
				t.Fatalf("%s=%s: %v", s.Key, v, err)
			}
			again, _, err := parseSettings(c.Settings())
			if err != nil || valuesOf(again) != valuesOf(c) {
				t.Fatalf("%s=%s is listed as %q, which means %+v, %v; want %+v", s.Key, v, c.Settings(), again, err, c)
			}
		}
	}
}

func TestSettingsDocumented(t *testing.T) {
	all := TopicSettings()
	if !slices.IsSortedFunc(all, func(a, b TopicSetting) int { return strings.Compare(a.Key, b.Key) }) {
		t.Fatal("the keys are not in order")
	}
	defaults, _, _ := parseSettings(nil)
	for i, s := range all {
		if s.Doc == "" || s.Bounds == "" {
			t.Errorf("%s is not documented", s.Key)
		}
		if got := s.format(&defaultConfig); got != s.Default {
			t.Errorf("the default of %s is written %s and listed as %s", s.Key, s.Default, got)
		}
		if defaults.Settings()[i].Key != s.Key {
			t.Errorf("setting %d is %q", i, defaults.Settings()[i].Key)
		}
	}
}

// FuzzSettings expects that whatever is accepted can be listed and given again.
func FuzzSettings(f *testing.F) {
	f.Add("flush", "sync")
	f.Add("retention.age", "1h30m")
	f.Add("retention.bytes", "none")
	f.Add("segment.bytes", "1.5GiB")
	f.Add("segment.age", "100w52d")
	f.Fuzz(func(t *testing.T, key, value string) {
		c, kept, err := parseSettings([]wire.Setting{{Key: key, Value: value}})
		if err != nil {
			if !errors.Is(err, wire.CodeInvalidSetting) {
				t.Fatal(err)
			}
			return
		}
		for _, given := range [][]wire.Setting{kept, c.Settings()} {
			if again, _, err := parseSettings(given); err != nil || valuesOf(again) != valuesOf(c) {
				t.Fatalf("%q means %+v, %v; want %+v", given, again, err, c)
			}
		}
	})
}

// TestStorageOptions: each setting that is a log's reaches it.
func TestStorageOptions(t *testing.T) {
	c, _, err := parseSettings(set("cache.bytes=2MiB", "segment.bytes=3MiB", "retention.bytes=4MiB", "index.interval=5KiB",
		"segment.age=6h", "retention.age=7h", "producer.retention=8h", "time.type=append"))
	want := storage.Options{CacheBytes: 2 << 20, SegmentBytes: 3 << 20, RetentionBytes: 4 << 20, IndexInterval: 5 << 10,
		SegmentAge: 6 * time.Hour, RetentionAge: 7 * time.Hour, ProducerRetention: 8 * time.Hour, AppendTime: true}
	if got := c.Storage(); err != nil || got != want {
		t.Fatalf("%+v, %v; want %+v", got, err, want)
	}
}

// The stored form is one that older brokers read.
func TestUsualSpellings(t *testing.T) {
	f := func(key, given, want string) {
		t.Helper()
		_, stored, err := parseSettings(CanonicalSettings([]wire.Setting{{Key: key, Value: given}}))
		if err != nil || stored[0].Value != want {
			t.Errorf("%s=%s is stored as %v, %v; want %s", key, given, stored, err, want)
		}
	}
	for _, key := range []string{"index.keys", "hold", "tier", "audit"} {
		f(key, "true", "on")
		f(key, "No", "off")
	}
	f("protected", "ON", "true")
	f("pool", "yes", "yes")
	f("retention", "7y", "2555d")
	long := strings.Repeat("g", maxSettingValue)
	f("backlog.groups", "a, b c ,\u00a0d", "a,b c,d")
	f("backlog.groups", "a, "+long, "a,"+long)
}
