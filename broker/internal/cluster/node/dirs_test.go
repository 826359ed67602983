package node

import (
	"crypto/rand"
	"errors"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func testEnv(fs vfs.FS) *Env {
	now := func() mem.Now { return mem.Now{} }
	return &Env{FS: fs, Now: now, Log: slog.New(slog.DiscardHandler), Events: &events.Recorder{Now: now}, Manual: true,
		NewID: func() (id wire.UUID) {
			rand.Read(id[:])
			return id
		}}
}

func openTestDirs(fs vfs.FS, c Config, paths ...string) (*Dirs, error) {
	c.ID, c.Dirs = 1, paths
	ds := &Dirs{config: &c, env: testEnv(fs)}
	return ds, ds.openAll(wire.UUID{})
}

// usedDirs returns a disk on which a node has used the directories a and b.
func usedDirs(t *testing.T, c Config) (*vfs.MemFS, *Dirs) {
	fs := vfs.NewMemFS(1)
	ds, err := openTestDirs(fs, c, "a", "b")
	if err != nil {
		t.Fatal(err)
	}
	return fs, ds
}

func TestEmptyDirectoryMayBeAnUnmountedDisk(t *testing.T) {
	used, old := usedDirs(t, Config{})
	f := func(c Config, want error, paths ...string) {
		t.Helper()
		fs := used.Clone()
		ds, err := openTestDirs(fs, c, paths...)
		if formatted, _ := storage.Formatted(fs, "new"); !errors.Is(err, want) || formatted != (want == nil) {
			t.Fatalf("error %v, formatted %t", err, formatted)
		}
		if err == nil && ds.Open()[1].Path() != paths[1] {
			t.Fatal("the configured order was lost")
		}
	}

	f(Config{}, nil, "a", "new", "b")
	f(Config{}, storage.ErrIdentity, "a", "new")
	f(Config{}, storage.ErrIdentity, "new", "b")
	f(Config{LostDirs: []wire.UUID{old.Open()[1].ID()}}, nil, "a", "new")
}

func TestStartsWithoutAFaultyDisk(t *testing.T) {
	used, old := usedDirs(t, Config{})
	f := func(c Config, dir string, cause error, starts bool) {
		t.Helper()
		fs := used.Clone()
		fs.BeforeOp(func(op vfs.Op) error {
			if strings.HasPrefix(op.Name, dir) {
				return cause
			}
			return nil
		})
		ds, err := openTestDirs(fs, c, "a", "b")
		if (err == nil) != starts {
			t.Fatalf("error %v", err)
		}
		if starts && (ds.Status()[1].Err == nil || ds.registration()[1] != coord.BrokerDir{ID: old.Open()[1].ID(), Failed: true}) {
			t.Fatalf("registers %+v", ds.registration())
		}
	}

	f(Config{}, "b", syscall.EIO, true)
	f(Config{}, "b", syscall.EACCES, false) // an operator's mistake
	f(Config{}, "a", syscall.EIO, false)
	f(Config{MetadataOnly: true}, "b", syscall.EIO, false)
}

func TestOnlyHealthyDataDirectoriesTakeReplicas(t *testing.T) {
	_, ds := usedDirs(t, Config{MetadataOnly: true})
	data := ds.Open()[1]
	if spaces := ds.Spaces(); len(spaces) != 1 || spaces[0].ID != data.ID() {
		t.Fatalf("spaces %v", spaces)
	}
	if ds.takeOffline(ds.Metadata(), syscall.EIO) || !ds.takeOffline(data, syscall.EIO) || len(ds.Spaces()) != 0 {
		t.Fatalf("directories %+v", ds.Status())
	}
}
