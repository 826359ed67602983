package coord

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestBytesCoversTheSnapshot(t *testing.T) {
	s := newScene(t, 3)
	var old *Image
	for _, cmd := range []Command{
		CreateTopic{Name: "t", Partitions: 2000, Replication: 3},
		AddPartitions{ID: p0.Topic, Total: 3000},
		Put{Ops: []Op{{Table: "x", Key: "k", Value: make([]byte, MaxValueBytes)}}},
		DeleteTopic{ID: p0.Topic},
	} {
		s.do(cmd)
		s.countDefinitions(old)
		old = s.Image
		if got, actual := s.Bytes(), len(appendState(nil, s.Image)); got < actual || got > 2*actual {
			t.Errorf("after %T: an estimate of %d bytes for %d", cmd, got, actual)
		}
	}
}

func TestFullMetadataRefusesOnlyGrowth(t *testing.T) {
	f := func(excess int, cmd Command, want wire.Code) {
		t.Helper()
		s := replicated(t)
		s.do(RaiseLevel{MaxLevel}, Put{Ops: []Op{{Table: "x", Key: "old", Value: []byte("1")}}})
		s.definitionBytes = MaxMetadataBytes + excess
		if err := s.try(As{Principal: "ann", Audit: []byte("record"), Command: cmd}); wire.CodeOf(err) != want {
			t.Errorf("%T: got %v, want %v", cmd, err, want)
		}
	}
	put := func(key string) Command { return Put{Ops: []Op{{Table: "x", Key: key, Value: []byte("2")}}} }

	f(0, CreateTopic{Name: "u", Partitions: 1}, wire.CodeQuota)
	f(0, AddPartitions{ID: p0.Topic, Total: 2}, wire.CodeQuota)
	f(0, AlterTopic{ID: p0.Topic, Set: set("backlog.groups=" + strings.Repeat("g", 200))}, wire.CodeQuota)
	f(0, put("new"), wire.CodeOK)
	f(tableReserve, put("new"), wire.CodeQuota)
	f(tableReserve, put("old"), wire.CodeOK)
	f(tableReserve, AlterTopic{ID: p0.Topic, Set: set("retention.age=1h")}, wire.CodeOK)
	f(tableReserve, TransferLeader{ID: p0, To: wire.NoNode}, wire.CodeOK)
	f(tableReserve, DeleteTopic{ID: p0.Topic}, wire.CodeOK)
}

func TestCommandsPassALargeSnapshot(t *testing.T) {
	disk := vfs.NewMemFS(1)
	n := mustStart(t, disk, "one", Options{SnapshotEvery: 2})
	var jobs []func()
	n.coord.loop.spawn = func(f func()) { jobs = append(jobs, f) }
	for at := range 6 {
		if _, err := n.do(create(fmt.Sprint("t", at), MaxTopicPartitions)); err != nil {
			t.Fatal(err)
		}
	}
	restarted := func() any { return state(mustStart(t, disk.Clone(), "one", Options{}).coord.Image()) }
	before, want := metadataFiles(t, disk, snapshotSuffix), restarted()
	if len(jobs) != 1 {
		t.Fatalf("%d snapshots are being written, want one", len(jobs))
	}
	for when, step := range []func(){jobs[0], func() { turn(t, n.coord) }} {
		step()
		if !reflect.DeepEqual(restarted(), want) {
			t.Errorf("a crash after step %d changes the metadata", when)
		}
	}
	if after := metadataFiles(t, disk, snapshotSuffix); slices.Equal(after, before) || len(metadataFiles(t, disk, ".tmp")) > 0 {
		t.Errorf("the snapshots were %q and are %q", before, after)
	}
}

func TestOversizedSnapshotIsSkipped(t *testing.T) {
	store := mustStart(t, vfs.NewMemFS(1), "one", Options{}).coord.loop.log.(levelGuard)
	s := raft.Snapshot{Index: 1, Term: 1, Size: 256 << 20}
	if err := store.SavePrepared(s, store.Prepare(s, make([]byte, s.Size)), 0); !errors.Is(err, raft.ErrNoRoom) {
		t.Errorf("got %v, want the error with which the log is kept", err)
	}
}

func TestDefinitionsVersion(t *testing.T) {
	s := newScene(t, 3)
	s.countDefinitions(nil)
	f := func(cmd Command, want bool) {
		t.Helper()
		old := s.Image
		s.do(cmd)
		s.countDefinitions(old)
		if got := s.DefinitionsVersion() != old.DefinitionsVersion(); got != want {
			t.Errorf("after %T: changed is %t", cmd, got)
		}
	}

	f(CreateTopic{Name: "t", Partitions: 3, Replication: 3}, true)
	f(Put{Ops: []Op{{Table: "x", Key: "k"}}}, false)
	f(AddPartitions{ID: p0.Topic, Total: 4}, true)
	f(DeleteTopic{ID: p0.Topic}, true)
}

func TestOwnedPartitions(t *testing.T) {
	s := replicated(t)
	s.do(RaiseLevel{MaxLevel})
	f := func(cmd Command, ann, bob int) {
		t.Helper()
		s.do(cmd)
		want := map[string]int{}
		for topic := range s.AllTopics() {
			want[topic.Config.Owner] += len(topic.States)
		}
		if got := maps.Collect(s.Owners()); !maps.Equal(got, want) || s.OwnedPartitions("ann") != ann || s.OwnedPartitions("bob") != bob {
			t.Errorf("%T: got %v, want %v", cmd, got, want)
		}
	}
	f(CreateTopic{Name: "u", Partitions: 2, Settings: []wire.Setting{{Key: "owner", Value: "user:ann"}}}, 2, 0)
	id := s.Topic("u").ID
	f(AddPartitions{ID: id, Total: 3}, 3, 0)
	f(AlterTopic{ID: id, Set: []wire.Setting{{Key: "owner", Value: "user:bob"}, {Key: "trash.period", Value: "1h"}}}, 0, 3)
	f(DeleteTopic{ID: id}, 0, 3)
	f(PurgeTopic{Name: "u"}, 0, 0)
}
