package topicchange

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func settings(text string) (all []wire.Setting) {
	for pair := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(pair, "=")
		all = append(all, wire.Setting{Key: key, Value: value})
	}
	return all
}

func TestMayDelete(t *testing.T) {
	before := wire.TopicDescription{Settings: settings("retention.age=7d retention.bytes=none cleanup.policy=delete backlog.groups=a,b")}
	f := func(want bool, each string) {
		t.Helper()
		for _, s := range settings(each) {
			if got := (Change{Before: before, Set: []wire.Setting{s}}).MayDelete(); got != want {
				t.Errorf("%v: got %v", s, got)
			}
		}
	}
	f(true, "retention=7m retention.ms=604800 retention.ms=1d retention.bytes=1G cleanup.policy=compact backlog.groups=a")
	f(false, "retention=1w retention.ms=604800000 retention.ms=-1 retention.age=None cleanup.policy=Delete backlog.groups=b,c,a flush=sync")
}

func TestResolveHold(t *testing.T) {
	f := func(given, want string) {
		t.Helper()
		s := []wire.Setting{{Key: keyHoldUntil, Value: given}}
		ResolveHold(s, time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC))
		if s[0].Value != want {
			t.Errorf("%q: got %s, want %s", given, s[0].Value, want)
		}
	}
	f("+7y", "2034-03-01T00:00:00Z") // with two leap days
	f("+1 year 2 days", "2028-03-03T00:00:00Z")
	f("2033-01-01 10:00", "2033-01-01T10:00:00Z")
	for _, unread := range []string{none, "+7", "7y", "2033010110", "+999y", "01-02-2033"} {
		f(unread, unread)
	}
}

func TestGrowth(t *testing.T) {
	f := func(before, set string, committed wire.Offset, grave bool) {
		t.Helper()
		topic := wire.TopicDescription{Settings: settings(before), Partitions: []wire.PartitionDescription{{Committed: committed}}}
		all := Change{Before: topic, Set: settings(set)}.Growth()
		if all[len(all)-1].Grave != grave {
			t.Errorf("%q, then %q, with %d records: got %v", before, set, committed, all)
		}
	}
	f("cleanup.policy=compact", "", 1, true)
	f("cleanup.policy=compact,delete", "", 1, true)
	f("cleanup.policy=compact", "", 0, false)
	f("cleanup.policy=compact", "", -1, true) // offline
	f("cleanup.policy=delete", "", 1, false)
	f("cleanup.policy=delete", "cleanup.policy=compact", 1, true)
	f("backlog.queues=shipping", "", 1, true)
	f("backlog.queues=none", "", 1, false)
	f("", "", -1, true) // not described
}
