package coord

import (
	"fmt"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestListQueue(t *testing.T) {
	s := replicated(t)
	s.do(AlterTopic{ID: p0.Topic, Set: set("retention.age=1h", "backlog.groups=z")})
	epoch := s.Partition(p0).LeaderEpoch
	f := func(cmd Command, want ...string) {
		t.Helper()
		s.do(cmd)
		if got := s.TopicByID(p0.Topic).AwaitedGroups(); !slices.Equal(got, want) || s.Partition(p0).LeaderEpoch != epoch {
			t.Fatalf("%+v: got %q, want %q in the same leader epoch", cmd, got, want)
		}
	}
	for _, name := range []string{"a", "none", "a,b", " 100% é "} {
		f(ListQueue{ID: p0.Topic, Group: name}, "z", name)
		f(ListQueue{ID: p0.Topic, Group: name}, "z", name)
		f(ListQueue{ID: p0.Topic, Group: name, Remove: true}, "z")
	}
	f(ListQueue{ID: p0.Topic, Group: "z"}, "z")
	f(ListQueue{ID: p0.Topic, Group: "b"}, "z", "b")
	f(AlterTopic{ID: p0.Topic, Set: set("backlog.strict=expire")}, "z")
	f(AlterTopic{ID: p0.Topic, Set: set("backlog.strict=keep")}, "z", "b")
	f(AlterTopic{ID: p0.Topic, Set: set("retention.age=none")}, "z")

	s.refuses(AlterTopic{ID: p0.Topic, Set: set("backlog.queues=a,%")}, "not a list of group names")
	s.refuses(AlterTopic{Request: wire.UUID{1}, ID: p0.Topic, Set: set("backlog.queues=none")}, "the brokers maintain")
	for n := range maxQueues - 2 {
		s.do(ListQueue{ID: p0.Topic, Group: fmt.Sprint(n)})
	}
	s.refuses(ListQueue{ID: p0.Topic, Group: "more"}, "64 queues")
}
