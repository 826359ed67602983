package coord

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestReplicaPlacement(t *testing.T) {
	for _, partitions := range []int32{1, 4, 36} {
		s := newScene(t, 6)
		for n := range 36 / partitions {
			s.do(CreateTopic{Name: fmt.Sprint("t", n), Partitions: partitions})
		}
		for c := range s.Changes(nil) {
			if r := c.New.Replicas; len(with(nil, r[0]%3, r[1]%3, r[2]%3)) != 3 {
				t.Fatalf("the replicas %v share a rack", r)
			}
		}
		for _, b := range s.Brokers() {
			if l, first := s.Load(b.Node), s.Hosted(b.Dirs[0].ID); l.Leaders != 6 || l.Replicas < 16 || l.Replicas > 20 || first < 8 || first > 10 {
				t.Errorf("topics of %d: node %d has %+v, %d in its first directory", partitions, b.Node, l, first)
			}
		}
	}
}

func TestImpossibleReplication(t *testing.T) {
	s := replicated(t)
	s.refuses(CreateTopic{Name: "a", Partitions: 1, Replication: 4}, "number of brokers, which is 3")
	s.refuses(create("a", 1, "min.insync.replicas=2"), "above the replication factor 1")
	s.refuses(create("a", 1, "pool=ssd"), `in pool "ssd", which is 0`)
	s.refuses(AlterTopic{ID: p0.Topic, Replication: 1}, "min.insync.replicas=2")
	s.refuses(AlterTopic{ID: p0.Topic, Replication: -1}, "1 to 9 replicas")
	s.refuses(Reassign{Moves: []Move{{ID: p0, Replicas: nodes{1}}}}, "min.insync.replicas=2")
	s.refuses(Reassign{Moves: []Move{{ID: p0, Replicas: nodes{1, 1}}}}, "different nodes")
	s.refuses(DecommissionBroker{Node: 3}, "no other node can take one")
	s.fence(1)
	s.refuses(SetVoters{Nodes: nodes{1, 2}}, "quorum")
}

func TestMoveAddsBeforeItRemoves(t *testing.T) {
	s := replicated(t)
	s.restart(4, true)
	move := Reassign{Moves: []Move{{ID: p0, Replicas: nodes{4, 2, 3}}}}
	if s.do(move, Reassign{Moves: []Move{{ID: p0}}}); s.Partition(p0).HasReplica(4) {
		t.Fatal("the move was not cancelled")
	}
	s.do(move)
	s.expect("1 [1 2 3] [] []")
	s.catchUp()
	s.handOver()
	s.expect("4 [2 3 4] [] []")
}

func TestInternalTopicsGrow(t *testing.T) {
	s := newScene(t, 1)
	s.do(CreateInternalTopic{GroupsTopic, 2}, CreateInternalTopic{GroupsTopic, 5})
	s.refuses(DeleteTopic{ID: GroupsTopic}, "cannot be deleted")
	for n, want := range []string{"2 1", "3 2", "3 2"} {
		s.restart(wire.NodeID(n+2), true)
		s.pass(0)
		s.catchUp()
		s.pass(0)
		if g := s.TopicByID(GroupsTopic); fmt.Sprint(g.Replication(), g.Config.MinISR) != want || len(g.States) != 2 || len(s.Topics()) > 0 {
			t.Fatalf("%d brokers: %d replicas and min.insync.replicas=%d, want %s", n+2, g.Replication(), g.Config.MinISR, want)
		}
	}
}

func TestProtectionAndTrash(t *testing.T) {
	s, drop := replicated(t, "protected=true", "trash.period=1h"), DeleteTopic{ID: p0.Topic}
	s.refuses(drop, "protected")
	s.do(AlterTopic{ID: p0.Topic, Unset: []string{"protected"}}, drop)
	if _, err := s.Resolve(p0); err == nil || s.Topic("t") != nil || len(s.Topics()) > 0 {
		t.Fatal("clients see a topic in the trash")
	}
	s.refuses(create("t", 1), "in the trash")
	s.pass(59 * time.Minute)
	s.do(UndeleteTopic{Name: "t"})
	s.pass(time.Hour)
	s.do(drop)
	s.pass(time.Hour)
	s.refuses(UndeleteTopic{Name: "t"}, "not in the trash")
	for n := range wire.NodeID(3) {
		if s.do(ConfirmDeleted{n + 1, []wire.TopicID{p0.Topic}}); s.Deleted(p0.Topic) != (n < 2) {
			t.Fatalf("after %d confirmations, Deleted is %t", n+1, s.Deleted(p0.Topic))
		}
	}
}

func TestSettingAliases(t *testing.T) {
	for given, want := range map[string]string{
		"retention=7d": "retention.age=7d", "retention.ms=-1": "retention.age=none", "segment.ms=172800000": "segment.age=2d",
		"max.message.bytes=2097152": "max.batch.bytes=2MiB", "retention.bytes=-1": "retention.bytes=none", "segment.bytes=64 mib": "segment.bytes=64MiB",
		"cleanup.policy=delete, compact": "cleanup.policy=compact,delete", "message.timestamp.type=LogAppendTime": "time.type=append",
		"max.compaction.lag.ms=9223372036854775807": "compaction.max.lag=none", "flush=SYNC": "flush=sync", "flush=never": "flush=never",
	} {
		if got := CanonicalSettings(set(given)); !slices.Equal(got, set(want)) {
			t.Errorf("%s becomes %v, want %s", given, got, want)
		}
	}
}

func TestTables(t *testing.T) {
	s := replicated(t)
	put := func(key string, expect int64) Op {
		return Op{Table: "users", Key: key, Value: []byte(key), Expect: expect}
	}
	s.do(Put{Ops: []Op{put("a/1", Absent), put("a/2", AnyVersion), put("b", Absent)}})
	b, _ := s.Get("users", "b")
	s.refuses(Put{Ops: []Op{put("c", Absent), put("b", Absent)}}, "CONFLICT")
	s.do(Put{Ops: []Op{{Table: "users", Key: "b", Delete: true, Expect: b.Version}}}, Put{Ops: []Op{put("b", Absent)}})
	s.refuses(Put{Ops: []Op{put("b", b.Version)}}, "CONFLICT")
	if items := slices.Collect(s.Items("users", "a/")); len(items) != 2 || string(items[1].Value) != "a/2" {
		t.Fatalf("items %v", items)
	}
	fenced := Put{Ops: []Op{put("b", AnyVersion)}, Fence: p0, FenceEpoch: s.Partition(p0).LeaderEpoch}
	s.do(fenced)
	s.fence(1)
	s.refuses(fenced, "FENCED_EPOCH")

	audited := As{"ann", []byte("deleted t"), DeleteTopic{wire.UUID{1}, p0.Topic}}
	s.env.authorize = func(*Image, string, Command) error { return invalid("denied") }
	s.refuses(audited, "denied")
	s.env.authorize = nil
	if s.do(audited, audited); len(slices.Collect(s.Items(AuditTable, ""))) != 1 {
		t.Fatal("a repeated command must leave one audit record")
	}
}
