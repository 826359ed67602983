package reconcile

import (
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A new setting belongs here or in localSettings. If it guards access or audit, add it to weakness too.
const followed = `audit audit.flush backlog.bytes backlog.groups backlog.queues backlog.strict cache.bytes cleanup.policy compaction.dirty.ratio
	compaction.lag compaction.max.lag compaction.repartition compression.type dedup.header dedup.window flush flush.bytes flush.interval hold hold.until index.headers index.interval index.keys
	local.retention.age local.retention.bytes max.batch.bytes owner priority producer.retention protected replica.lag.records
	replica.lag.time retention.age retention.bytes segment.age segment.bytes tier time.max.ahead time.max.behind time.type
	tombstone.retention trash.period validate`

func TestEverySettingFollowsOrIsLocal(t *testing.T) {
	var all []string
	for _, s := range coord.TopicSettings() {
		all = append(all, s.Key)
	}
	chosen := append(strings.Fields(followed), localSettings...)
	slices.Sort(chosen)
	if !slices.Equal(all, chosen) {
		t.Fatalf("decide for each setting whether a mirror's copy follows it; there are\n%v\nand decided are\n%v", all, chosen)
	}
}

func TestWeakness(t *testing.T) {
	f := func(copied, source, want string) {
		t.Helper()
		if got := weakness([]wire.Setting{{Key: "audit", Value: copied}}, []wire.Setting{{Key: "audit", Value: source}}); strings.Join(got, "") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("off", "on", "audit=on")
	f("writes", "reads", "audit=reads")
	f("reads", "reads", "")
	f("on", "reads", "")
	f("reads", "off", "")
}

func TestWeaknessOfAuditFlush(t *testing.T) {
	on, ahead := wire.Setting{Key: "audit", Value: "on"}, wire.Setting{Key: "audit.flush", Value: "ahead"}
	f := func(copied, source []wire.Setting, want string) {
		t.Helper()
		if got := strings.Join(weakness(copied, source), ""); got != want {
			t.Errorf("%v for %v: got %q, want %q", copied, source, got, want)
		}
	}
	f([]wire.Setting{on, ahead}, []wire.Setting{on}, "audit.flush=sync")
	f([]wire.Setting{on, ahead}, []wire.Setting{on, ahead}, "")
	f([]wire.Setting{on}, []wire.Setting{on, ahead}, "")
	f([]wire.Setting{on, ahead}, nil, "")
}
