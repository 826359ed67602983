package coord

import "testing"

func TestBacklogSettings(t *testing.T) {
	s := replicated(t)
	named := AlterTopic{ID: p0.Topic, Set: set("backlog.groups=a,b", "backlog.bytes=1MiB")}
	s.do(named)
	s.refuses(AlterDefaults{Set: set("backlog.groups=a")}, "no cluster default")
	s.do(AlterTopic{ID: p0.Topic, Set: set("backlog.groups=a, b")})
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("backlog.groups=a, a")}, "twice")
	s.do(AlterTopic{ID: p0.Topic, Unset: []string{keyBacklogGroups}})
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("backlog.bytes=2MiB")}, "requires backlog.groups")
}

// The new epoch fences a deletion that the leader computed without the group.
func TestNamingAGroupStartsALeaderEpoch(t *testing.T) {
	s := replicated(t)
	f := func(groups string, wantNew bool) {
		t.Helper()
		before := s.Partition(p0).LeaderEpoch
		s.do(AlterTopic{ID: p0.Topic, Set: set("backlog.groups=" + groups)})
		if got := s.Partition(p0).LeaderEpoch > before; got != wantNew {
			t.Fatalf("backlog.groups=%s: new epoch %t, want %t", groups, got, wantNew)
		}
	}

	f("a", true)
	f("a", false)
	f("a,b", true)
	f("b", false)
	f("c", true)
	f("none", false)
}
