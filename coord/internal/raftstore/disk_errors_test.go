package raftstore

import (
	"errors"
	"log/slog"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

type namedCall struct {
	name string // empty for a step of the set-up, which never fails
	call func() error
}

// everyCall returns a sequence that takes each path of a store to its disk.
func everyCall(disk *vfs.MemFS) []namedCall {
	var dir *storage.Dir
	var m *Store
	self := raft.Peer{ID: 1, Incarnation: raft.UUID{1}}
	state := []byte("state")
	snapshot := func(i raft.Index) raft.Snapshot {
		return raft.Snapshot{Index: i, Term: 2, Members: raft.Members{Voters: []raft.Peer{self}}, Size: uint64(len(state))}
	}
	add := func(i raft.Index, term raft.Term, size int) namedCall {
		return namedCall{"Append", func() error {
			return m.Append([]raft.Entry{{Index: i, Term: term, Kind: raft.Command, Data: make([]byte, size)}})
		}}
	}
	vote := func(term raft.Term) namedCall {
		return namedCall{"SetVote", func() error { return m.SetVote(raft.Vote{Term: term}) }}
	}
	open := namedCall{"Open", func() (err error) {
		m, err = Open(dir, self, false, slog.New(slog.DiscardHandler), mem.Now{})
		return err
	}}
	start := namedCall{"", func() (err error) {
		if dir != nil {
			dir.Abandon()
		}
		dir, err = storage.OpenDir(disk, "/data", storage.DirOptions{Node: 1, Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
		return err
	}}
	load := namedCall{"Load", func() error { return errorOf(m.Load()) }}
	sync := namedCall{"Sync", func() error { return m.Sync() }}
	stop := namedCall{"Close", func() error { return errorOf(m.Close()) }}
	mark := func(name string, i raft.Index) namedCall {
		return namedCall{"", func() error { return storage.ReplaceFile(dir.FS(), m.path()+"/"+name, appendMark(nil, i)) }}
	}
	return []namedCall{
		start, open, load, vote(1), sync, add(1, 1, 10), add(2, 1, togetherBytes),
		vote(2), add(2, 2, 10), add(3, 2, 10), sync,
		{"RaiseLevel", func() error { return m.RaiseLevel(storage.MaxLevel) }},
		{"SaveSnapshot", func() error { return m.SaveSnapshot(snapshot(2), state, 0) }},
		{"SavePrepared", func() error { return m.SavePrepared(snapshot(3), m.Prepare(snapshot(3), state), 2) }},
		{"State", func() error { return errorOf(m.State()) }},
		{"Chunk", func() error { return errorOf(m.Chunk(3, 0, 100)) }},
		vote(3),
		{"Stage", func() error { return m.Stage(snapshot(9), 0, state) }},
		{"Install", func() error { return m.Install(snapshot(9)) }},
		add(10, 2, 10), add(10, 3, 10), sync,
		stop, mark(restartName, 20), start, open, load, // an installation that did not reach its rename
		stop, mark(restartName, 9), start, open, load, // one that did
		stop, mark(restartName, unknownIndex), start, open, load,
		stop, start, open, load,
		{"", func() error {
			return storage.ReplaceFile(dir.FS(), m.snapshotPath(30), appendSnapshot(nil, snapshot(30), state))
		}},
		stop, start, open, load, // the log ends before the snapshot
		{"Repaired", func() error { return m.Repaired() }},
	}
}

func errorOf[T any](_ T, err error) error { return err }

// dispensable reports whether a call may succeed although op has failed.
func dispensable(call string, op vfs.Op) bool {
	switch op.Kind {
	case vfs.OpClose, vfs.OpDropCache, vfs.OpAllocate, vfs.OpSpace, vfs.OpStat:
		return true
	}
	switch path.Ext(op.Name) {
	case ".log":
		return op.Kind == vfs.OpRead && call != "Load" // for a timestamp or for producer state
	case ".tmp":
		if op.Kind == vfs.OpRemove {
			return true
		}
	}
	return strings.Contains(op.Name, "index") || strings.Contains(op.Name, ".producers") // they can be made again
}

func TestEveryDiskErrorReachesTheCaller(t *testing.T) {
	testenv.Medium(t)
	for nth := 1; ; nth++ {
		disk := vfs.NewMemFS(1)
		var failed *vfs.Op
		count := 0
		for _, c := range everyCall(disk) {
			disk.BeforeOp(func(op vfs.Op) error {
				if c.name == "" || dispensable(c.name, op) {
					return nil
				}
				count++
				if count != nth {
					return nil
				}
				failed = &op
				return syscall.EIO
			})
			err := c.call()
			if failed != nil && !errors.Is(err, syscall.EIO) {
				t.Errorf("%s of %s failed, and %s returned %v", failed.Kind, failed.Name, c.name, err)
			}
			if failed != nil {
				break
			}
			if err != nil {
				t.Fatalf("%s without a fault: %v", c.name, err)
			}
		}
		if failed == nil {
			return
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// oneEntry returns a store with a durable vote and entry of term 1.
func oneEntry(t *testing.T) (*vfs.MemFS, *keeper) {
	disk := vfs.NewMemFS(1)
	k, err := keep(disk, "a")
	must(t, err)
	must(t, k.SetVote(raft.Vote{Term: 1}))
	must(t, k.Append([]raft.Entry{{Index: 1, Term: 1, Kind: raft.Command, Data: make([]byte, 100)}}))
	must(t, k.Sync())
	return disk, k
}

// A large entry says that those before it are durable, and a start believes it.
func TestLargeEntryFollowsAFlush(t *testing.T) {
	_, k := oneEntry(t)
	must(t, k.Append([]raft.Entry{{Index: 2, Term: 1, Kind: raft.NoOp}, {Index: 3, Term: 1, Kind: raft.Command, Data: make([]byte, togetherBytes)}}))
	if got := k.log.Flushed(); got != OffsetOf(3) {
		t.Errorf("flushed to offset %d, want %d", got, OffsetOf(3))
	}
}

func TestLoadRefusesWhatRaftCannotUse(t *testing.T) {
	f := func(e raft.Entry, want error) {
		t.Helper()
		_, k := oneEntry(t)
		must(t, k.Append([]raft.Entry{e}))
		if _, err := k.Load(); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}

	f(raft.Entry{Index: 2, Term: 1, Kind: 99}, storage.ErrNewer)
	f(raft.Entry{Index: 2, Term: 2, Kind: raft.NoOp}, raft.ErrState) // the vote of term 2 is lost
}

func TestLoadFailsWithoutTheDamageMark(t *testing.T) {
	disk, k := oneEntry(t)
	must(t, k.Append([]raft.Entry{{Index: 2, Term: 1, Kind: raft.NoOp}}))
	must(t, k.stop())
	must(t, disk.FlipBit(k.path()+"/00000000000000000000.log", wire.HeaderSize+20, 1))
	k, err := keep(disk, "a")
	must(t, err)
	disk.Fail("open:"+damagedName, 1, syscall.EMFILE)
	if s, err := k.Load(); !errors.Is(err, syscall.EMFILE) {
		t.Errorf("got %d entries, damage up to %d, %v", len(s.Entries), s.Damaged, err)
	}
}

func TestCheckpointFailsAfterItHasUsedTheReserve(t *testing.T) {
	disk, k := oneEntry(t)
	errs := []error{syscall.ENOSPC, syscall.EIO}
	disk.BeforeOp(func(op vfs.Op) (err error) {
		if len(errs) > 0 && op.Kind == vfs.OpOpen && strings.Contains(op.Name, "leader-epoch") {
			err, errs = errs[0], errs[1:]
		}
		return err
	})
	must(t, k.SetVote(raft.Vote{Term: 2}))
	must(t, k.Append([]raft.Entry{{Index: 2, Term: 2, Kind: raft.NoOp}}))
	if err := k.Checkpoint(); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v", err)
	}
}

func TestSnapshotCountsOnlyAfterItsVoteAndItsName(t *testing.T) {
	f := func(name string, fails func(k *keeper, op vfs.Op) error) {
		t.Helper()
		disk, k := oneEntry(t)
		s := raft.Snapshot{Index: 9, Term: 2, Members: raft.Members{Voters: []raft.Peer{k.self}}, Size: 1}
		must(t, k.SetVote(raft.Vote{Term: 2}))
		must(t, k.Stage(s, 0, []byte{1}))
		disk.BeforeOp(func(op vfs.Op) error { return fails(k, op) })
		for range 2 {
			if err := k.Install(s); err == nil || len(k.snapshots) > 0 {
				t.Fatalf("%s is not durable: %d snapshots, %v", name, len(k.snapshots), err)
			}
		}
	}

	f("the vote", func(_ *keeper, op vfs.Op) error {
		if op.Kind == vfs.OpSync && path.Base(op.Name) == "vote" {
			return syscall.EIO
		}
		return nil
	})
	f("the name", func(k *keeper, op vfs.Op) error {
		if op.Kind == vfs.OpSyncDir && k.staging.file == nil {
			return syscall.EMFILE
		}
		return nil
	})
}
