package topicchange

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// aged describes a topic of 1 MiB with the built-in settings apart from before.
func aged(name, before string) wire.TopicDescription {
	d := wire.TopicDescription{Name: name, Settings: settings(before), Partitions: []wire.PartitionDescription{{Committed: 5, Bytes: 1 << 20}}}
	for key, value := range builtIn {
		if valueOf(d.Settings, key, "") == "" {
			d.Settings = append(d.Settings, wire.Setting{Key: key, Value: value})
			d.Unset = append(d.Unset, key)
		}
	}
	return d
}

// removes evaluates c for a topic whose oldest record is ten days old.
func removes(c Change) bool {
	now := time.Date(2027, 1, 20, 0, 0, 0, 0, time.UTC)
	return c.Removal(now, func() time.Time { return now.AddDate(0, 0, -10) }) != ""
}

func TestRemoval(t *testing.T) {
	f := func(before, set, unset string, want bool) {
		t.Helper()
		c := Change{Before: aged("t", before), Set: settings(set), Unset: strings.Fields(unset)}
		if got := removes(c); got != want {
			t.Errorf("%q, set %q, unset %q: got %v", before, set, unset, got)
		}
		if c.Before.Partitions[0].Start = 5; removes(c) {
			t.Errorf("%q, set %q, unset %q: an empty topic loses records", before, set, unset)
		}
	}
	const month, compacted = "retention.age=30d", "cleanup.policy=compact"
	f(month, "retention=9d", "", true)
	f(month, "retention.ms=1000", "", true)
	f(month, "retention=11d", "", false) // no record is that old
	f(month, "retention.ms=-1", "", false)
	f(month, "", "retention", true)
	f("retention.age=1d", "", "retention.age", false)
	f("retention.age=1d", "retention=2d", "", false)
	f("", "retention=8d", "", true) // the built-in retention kept unread records
	f("retention.age=7d", "retention=8d", "", false)
	f("", "flush=async", "", false)
	f(month, "retention.bytes=1KiB", "", true)
	f(month, "retention.bytes=1GiB", "", false)
	f(month+" tier=on", "retention.bytes=1GiB", "", true)
	f(month+" retention.bytes=1KiB", "", "retention.bytes", false)

	f(month, compacted, "", true)
	f(month, compacted+" compaction.lag=20d", "", false)
	f(compacted, "retention=1s", "", false)
	f(compacted, "cleanup.policy=delete", "", true)
	f(compacted, "", "cleanup.policy", true)
	f(compacted+" "+month, "cleanup.policy=compact,delete", "", false)
	f("cleanup.policy=compact,delete", compacted, "", false)
	f(compacted+" compaction.lag=20d", "compaction.lag=1d", "", true)
	f(compacted, "tombstone.retention=1h", "", true)

	f("backlog.groups=a,b", "backlog.groups=a", "", true)
	f("backlog.groups=a", "", "backlog.groups", true)
	f("backlog.groups=a "+month, "backlog.groups=none", "", false)
	f("backlog.groups=a", "backlog.groups=a,b", "", false)
	f("", "retention=7d", "", true)
	f(compacted, "tombstone.retention=1d", "", true)
	f("", "backlog.strict=expire", "", true)
	f(compacted, "backlog.strict=expire", "", true)
	f("", "backlog.strict=expire retention=30d", "", false)
	f("retention.age=7d", "backlog.strict=expire", "", false) // it waited for nobody
	f("retention.age=7d backlog.queues=jobs", "backlog.strict=expire", "", true)
	f(month+" retention.bytes=1KiB backlog.queues=jobs", "backlog.strict=expire", "", true)
	f("backlog.strict=expire", "", "backlog.strict", false)
	f("hold=on", "hold=off", "", true)
	f("hold=on "+month, "hold=off", "", false)
	f("hold=on hold.until=2030-01-01T00:00:00Z", "hold=off", "", false)
	f("hold=on", "retention=1s", "", false)
	f("", "delay.target=other", "", true)
}

func TestRemovalUnderDefaults(t *testing.T) {
	f := func(name, set, unset, defaults, changed, own string, want bool) {
		t.Helper()
		c := Change{Before: aged(name, "retention.age=30d"), Set: settings(set), Unset: strings.Fields(unset)}
		if got := removes(c.Under(settings(defaults), strings.Fields(changed), strings.Fields(own))); got != want {
			t.Errorf("%s, set %q, unset %q, defaults %q, changed %q, own %q: got %v", name, set, unset, defaults, changed, own, got)
		}
	}
	f("t", "", "", "retention.age=1d", "retention", "", true)
	f("t", "", "", "", "retention", "", true) // back to seven days
	f("t", "", "", "retention.age=1d", "retention", "retention.age", false)
	f("t", "retention=30d", "", "retention.age=1d", "retention", "", false)
	f(wire.DeadLetterTopic("g"), "", "", "retention.age=1d", "retention", "", false)
	f("t", "", "retention", "retention.age=90d", "", "", false)
	f("t", "", "retention", "retention.age=1d", "", "", true)

	for _, setting := range []string{"retention.age=7d", "backlog.strict=expire"} {
		key, _, _ := strings.Cut(setting, "=")
		if !removes(Change{Before: aged("t", "")}.Under(settings(setting), []string{key}, nil)) {
			t.Errorf("the default %s ends the wait for groups, but removes nothing", setting)
		}
	}
}
