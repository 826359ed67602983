package coord

import (
	"testing"
	"time"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// holdFor returns a user's request for a hold that ends d from now.
func (s *scene) holdFor(d time.Duration) AlterTopic {
	s.starts++
	until := time.UnixMilli(s.env.now.Wall).Add(d).UTC().Format(time.RFC3339)
	return AlterTopic{Request: wire.UUID{1, byte(s.starts)}, ID: p0.Topic, Set: set("hold.until=" + until)}
}

func (s *scene) held() bool { return s.TopicByID(p0.Topic).Config.Held() }

func TestOpenHold(t *testing.T) {
	s := replicated(t, "trash.period=1d")
	hold := AlterTopic{ID: p0.Topic, Set: set("hold=on", "min.insync.replicas=1")}

	epoch := s.Partition(p0).LeaderEpoch
	s.do(hold)
	s.equal(s.Partition(p0).LeaderEpoch, epoch+1)
	s.refuses(DeleteTopic{ID: p0.Topic}, "on hold")
	s.refuses(AlterDefaults{Set: set("hold=off")}, "no cluster default")
	s.do(CreateTopic{Name: "target", Partitions: 1}, AlterDefaults{Set: set("retention.age=1s")})
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("delay.target=target")}, "cannot be on hold")
	s.equal(s.config("t").Storage().RetentionAge, time.Duration(0))

	s.do(AlterTopic{ID: p0.Topic, Set: set("hold=off")})
	s.equal(s.config("t").Storage().RetentionAge, time.Second)
	s.do(DeleteTopic{ID: p0.Topic})
}

func TestDatedHoldIsOnlyExtended(t *testing.T) {
	s := replicated(t)
	s.refuses(s.holdFor(-time.Minute), "has passed")
	s.refuses(s.holdFor(101*365*day), "100 years")
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("hold.until=tomorrow")}, "not a time")

	s.do(s.holdFor(time.Hour), s.holdFor(2*time.Hour), s.holdFor(2*time.Hour))
	s.refuses(s.holdFor(time.Hour), "only be extended")
	s.refuses(AlterTopic{ID: p0.Topic, Unset: []string{KeyHoldUntil}}, "only be extended")
	s.do(AlterTopic{ID: p0.Topic, Set: set("hold=on")}, AlterTopic{ID: p0.Topic, Unset: []string{KeyHold}})
	s.pass(2*time.Hour - time.Minute)
	s.refuses(DeleteTopic{ID: p0.Topic}, "on hold until")

	s.pass(time.Minute + time.Second)
	s.equal(s.held(), false)
	s.equal(cow.Len(s.table(holdsTable).items), 0)
}

func TestClockJumpEndsNoHold(t *testing.T) {
	s := replicated(t)
	s.do(s.holdFor(time.Hour))

	from := s.env.now.Wall
	s.env.now.Wall += (365 * day).Milliseconds()
	s.env.now.Gaps = &[]mem.Gap{{From: from, To: s.env.now.Wall}}
	s.pass(59 * time.Minute)
	s.equal(s.held(), true)
	s.pass(2 * time.Minute)
	s.equal(s.held(), false)
}

func TestHoldsOfInternalTopics(t *testing.T) {
	s := replicated(t)
	s.do(CreateInternalTopic{ID: AuditTopic}, CreateInternalTopic{ID: GroupsTopic})
	s.refuses(AlterTopic{ID: GroupsTopic, Set: set("hold=on")}, "cannot be changed")
	s.do(AlterTopic{ID: AuditTopic, Set: set("hold=on", "retention.age=1s")})
	s.equal(s.TopicByID(AuditTopic).Config.Storage().RetentionAge, time.Duration(0))
}
