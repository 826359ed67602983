package raftstore

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// A shortageRig is a store with entries 1 to 12 in several segments, and a snapshot at entry 2.
type shortageRig struct {
	machine
	t     *testing.T
	store *keeper
}

func newShortageRig(t *testing.T) *shortageRig {
	r := &shortageRig{machine: machine{disk: vfs.NewMemFS(1), reserve: -1}, t: t}
	var err error
	if r.store, err = r.start(); err != nil {
		t.Fatal(err)
	}
	for after := range raft.Index(12) {
		r.replace(after, 1)
	}
	s, state := r.synced.snapshot(2)
	r.retry(func() error { return r.store.SaveSnapshot(s, state, 0) })
	r.snapshot = 2
	return r
}

// retry repeats a call after raft.ErrNoRoom, as raft.Driver does, once the shortage is over.
func (r *shortageRig) retry(call func() error) {
	r.t.Helper()
	err := call()
	if errors.Is(err, raft.ErrNoRoom) {
		r.disk.Heal()
		err = call()
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *shortageRig) newTerm() {
	r.pending.vote.Term++
	r.retry(func() error { return r.store.SetVote(r.pending.vote) })
}

// replace durably puts n entries of a new term after an index.
func (r *shortageRig) replace(after raft.Index, n int) {
	r.newTerm()
	r.pending, r.durable = r.pending.replace(after, n), after
	r.retry(func() error { return r.store.Append(r.pending.entriesAfter(after)) })
	r.retry(r.store.Sync)
	r.settle(r.pending)
}

func (r *shortageRig) install() {
	r.newTerm()
	r.pending, r.installing = r.pending.replace(12, 3), 15
	s, state := r.pending.snapshot(15)
	r.retry(func() error { return r.store.Stage(s, 0, state) })
	r.retry(func() error { return r.store.Install(s) })
	r.settle(r.pending)
}

func (r *shortageRig) checkPowerCut() {
	r.t.Helper()
	m := r.machine
	m.disk, m.boot = r.disk.Crash(vfs.CrashNone), 1
	if _, err := m.start(); err != nil {
		r.t.Fatal(err)
	}
}

// Each call of a kind fails in turn. The store goes on, and a power cut after any fsync
// leaves what it has promised.
func TestWritesResumeAfterAShortage(t *testing.T) {
	f := func(name, kind string, errno syscall.Errno, write func(*shortageRig)) {
		for nth, calls := 1, 1; nth <= calls; nth++ {
			t.Run(fmt.Sprint(name, "/", kind, nth), func(t *testing.T) {
				r := newShortageRig(t)
				r.disk.ResetCounts()
				r.disk.Fail(kind, nth, errno)
				r.disk.AfterOp(func(op vfs.Op) {
					if op.Kind == vfs.OpSync {
						r.checkPowerCut()
					}
				})
				write(r)
				calls = r.disk.Count(kind)
				r.checkPowerCut()
			})
		}
	}

	f("conflict after the snapshot", vfs.OpWrite, syscall.ENOSPC, func(r *shortageRig) { r.replace(2, 1) })
	f("conflict after the snapshot", vfs.OpSyncDir, syscall.EMFILE, func(r *shortageRig) { r.replace(2, 1) })
	f("conflict in a sealed segment", vfs.OpSyncDir, syscall.EMFILE, func(r *shortageRig) { r.replace(3, 1) })
	f("roll", vfs.OpSyncDir, syscall.EMFILE, func(r *shortageRig) { r.replace(12, 8) })
	f("install", vfs.OpSyncDir, syscall.EMFILE, (*shortageRig).install)
}

// An append finds no descriptor for its second segment, and none for undoing its first write.
func TestAppendResumesAfterAnInterruptedUndo(t *testing.T) {
	r := newShortageRig(t)
	r.replace(2, 1)
	s, state := r.synced.snapshot(3)
	prepared := r.store.Prepare(s, state)
	r.disk.Fail(vfs.OpOpen, 0, syscall.EMFILE)
	r.replace(3, 12)
	if err := r.store.LastShortage(); !errors.Is(err, storage.ErrInterrupted) {
		t.Fatalf("the shortage was %v", err)
	}
	if err := r.store.SavePrepared(s, prepared, 2); !errors.Is(err, raft.ErrNoRoom) {
		t.Errorf("a snapshot that was prepared earlier: got %v, want it put off", err)
	}
	r.checkPowerCut()
}

func TestBrokenLogIsNoShortage(t *testing.T) {
	r := newShortageRig(t)
	r.replace(2, 1)
	r.disk.Fail("write:.log", 1, syscall.ENOSPC)
	r.disk.Fail("truncate:.log", 0, syscall.EIO)
	err := r.store.Append(r.synced.replace(3, 1).entriesAfter(3))
	if !errors.Is(err, storage.ErrBroken) || errors.Is(err, raft.ErrNoRoom) || r.store.dir.Failed() == nil {
		t.Errorf("got %v; the directory has failed with %v", err, r.store.dir.Failed())
	}
}
