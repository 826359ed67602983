package coord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A founder may send its first entries to others as soon as Open returns.
func TestFoundingIsDurable(t *testing.T) {
	r := newRig(t, 0, Options{})
	r.founders = 3
	for _, n := range (nodes{1, 2, 3}) {
		r.wipe(n)
	}
	r.start(1)
	if unsynced := r.disks[1].Unsynced(".log"); len(unsynced) > 0 || r.coords[1].Status().Last != 2 {
		t.Errorf("%+v, and %v is not synced", r.coords[1].Status(), unsynced)
	}
}

func TestFoundingNeverEndsAtAnotherLevel(t *testing.T) {
	for kind, fault := range map[string]error{vfs.OpWrite: syscall.EIO, vfs.OpOpen: syscall.EMFILE, vfs.OpRead: syscall.EMFILE} {
		for nth := 1; ; nth++ {
			disk := vfs.NewMemFS(1)
			disk.Fail(kind, nth, fault)
			n, err := start(disk, "a", Options{})
			if err == nil && (n.coord.Image().Level() != MaxLevel || n.dir.Level() != int(MaxLevel)) {
				t.Errorf("%s %d failed: level %d in a directory of level %d", kind, nth, n.coord.Image().Level(), n.dir.Level())
			}
			if disk.Count(kind) < nth {
				if err != nil {
					t.Fatal(err)
				}
				break
			}
		}
	}
}

// bootstrapped returns a disk whose log has only its first entry, with a vote of that term.
func bootstrapped(t *testing.T, term raft.Term, others ...raft.Peer) *vfs.MemFS {
	disk := vfs.NewMemFS(1)
	dir, err := storage.OpenDir(disk, dataDir, storage.DirOptions{Node: 7, Boot: "a", Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	if err != nil {
		t.Fatal(err)
	}
	self := raft.Peer{ID: 7, Incarnation: raft.UUID(dir.ID())}
	store, err := OpenStore(dir, self, slog.New(slog.DiscardHandler), mem.Now{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(raft.Bootstrap(store, raft.Members{Voters: append(others, self)}), store.SetVote(raft.Vote{Term: term}), store.Sync()); err != nil {
		t.Fatal(err)
	}
	return disk.Clone()
}

// Another node may have committed a different second entry.
func TestNoFoundingAfterTheFirstTerm(t *testing.T) {
	for term, want := range map[raft.Term]Level{1: MaxLevel, 2: firstLevel} {
		if got := mustStart(t, bootstrapped(t, term), "a", Options{}).coord.Image().Level(); got != want {
			t.Errorf("level %d after a start in term %d, want %d", got, term, want)
		}
	}
}

func TestOneOfSeveralVotersDoesNotStartAlone(t *testing.T) {
	_, err := start(bootstrapped(t, 1, raft.Peer{ID: 1, Incarnation: raft.UUID{2}}), "a", Options{})
	if err == nil || !strings.Contains(err.Error(), "without peers") {
		t.Errorf("got %v", err)
	}
}

func TestOpenStoreReturnsDiskErrors(t *testing.T) {
	for _, failing := range []string{"sync:vote", "open:running"} {
		disk := bootstrapped(t, 1)
		if err := disk.Remove(dataDir + "/running"); err != nil { // a start of unknown kind has to be concluded
			t.Fatal(err)
		}
		dir := openDataDir(t, disk)
		disk.Fail(failing, 1, syscall.EIO)
		if _, err := OpenStore(dir, raft.Peer{ID: 7}, slog.New(slog.DiscardHandler), mem.Now{}); !errors.Is(err, syscall.EIO) {
			t.Errorf("%s fails: %v", failing, err)
		}
	}
}

func TestRunWaitsForABackgroundSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mustStart(t, vfs.NewMemFS(1), "a", Options{Clock: mem.NewClock()}).coord
		ctx, cancel := context.WithCancel(t.Context())
		resume, ended := make(chan struct{}), make(chan error, 1)
		go func() { ended <- c.Run(ctx) }()
		synctest.Wait()
		c.loop.spawn(func() { <-resume })
		cancel()
		synctest.Wait()
		if len(ended) > 0 {
			t.Error("Run has returned while a file is written")
		}
		close(resume)
		<-ended
	})
}

func TestFailedBackgroundSnapshotKeepsTheLog(t *testing.T) {
	original := vfs.NewMemFS(1)
	n := mustStart(t, original, "a", Options{})
	for i := 0; n.coord.Image().Bytes() < backgroundBytes; i++ {
		if _, err := n.do(Put{Ops: []Op{{Table: "t", Key: fmt.Sprint(i), Value: make([]byte, 60<<10)}}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, failing := range []string{"", vfs.OpWrite, vfs.OpRename} {
		disk := original.Clone()
		if failing != "" {
			disk.Fail(failing+":prepared", 0, syscall.ENOSPC)
		}
		n := mustStart(t, disk, "a", Options{SnapshotEvery: 1})
		if _, err := n.do(Barrier{}); err != nil {
			t.Fatal(err)
		}
		if saved := n.coord.Status().Snapshot > 0; saved != (failing == "") {
			t.Errorf("%q fails: %+v", failing, n.coord.Status())
		}
		if after := mustStart(t, disk.Crash(vfs.CrashNone), "b", Options{}); after.coord.Image().Bytes() < backgroundBytes {
			t.Errorf("%q fails: the metadata is lost", failing)
		}
	}
}
