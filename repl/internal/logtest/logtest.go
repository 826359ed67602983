package logtest

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Name is the partition of a new Fixture.
var Name = sched.Name{Topic: "t", ID: wire.PartitionID{Topic: 5000}}

// At is the moment ms milliseconds after the start.
func At(ms int) mem.Now {
	return mem.Now{Mono: time.Duration(ms) * time.Millisecond, Wall: 1_700_000_000_000 + int64(ms)}
}

// Want fails the test unless got and want print alike.
func Want(t testing.TB, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// A Fixture is one log in its own directory. The test's goroutine is its event loop.
type Fixture struct {
	Name    sched.Name
	FS      *vfs.MemFS
	Runtime *sched.Runtime
	Disk    *disk.Monitor // slow after 1 s, failed after 30 s
	Log     *storage.Log
	Guard   *sched.Guard

	ClockError time.Duration // of the wall clock, from the next Pass on

	Events []string // of Disk
	Wakes  int      // calls of Wake and Poll

	t       testing.TB
	offline error
}

// New returns a fixture with an empty log.
func New(t testing.TB) *Fixture {
	f := &Fixture{t: t, Name: Name, FS: vfs.NewMemFS(1), Runtime: sched.NewRuntime(nil, slog.New(slog.DiscardHandler))}
	var id wire.UUID
	dir, err := storage.OpenDir(f.FS, "data", storage.DirOptions{
		Node: 1, Boot: "boot", Format: true, Reserve: -1,
		NewID: func() wire.UUID { id[0]++; return id },
	})
	Want(t, "open directory", err, nil)
	f.Log, err = dir.Create(Name.Topic, Name.ID, storage.Options{}, At(0))
	Want(t, "create log", err, nil)
	f.Disk = disk.NewMonitor(f.Runtime, dir, disk.Limits{SlowAfter: time.Second, FailAfter: 30 * time.Second}, f)
	f.Guard = sched.NewGuard(f.Runtime, Name, f.Wake)
	f.Runtime.Advance(At(0))
	return f
}

// Sibling returns a fixture for another partition in f's directory.
func (f *Fixture) Sibling(partition int32) *Fixture {
	s := *f
	s.Name.ID.Partition = partition
	var err error
	s.Log, err = f.Disk.Dir().Create(s.Name.Topic, s.Name.ID, storage.Options{}, At(0))
	Want(f.t, "create log", err, nil)
	return &s
}

// Append appends a batch of one record.
func (f *Fixture) Append(epoch wire.Epoch) storage.Appended {
	f.t.Helper()
	b := wire.NewBuilder(wire.BuilderOptions{Topic: f.Name.ID.Topic, Partition: f.Name.ID.Partition})
	_, err := b.Add(At(0).Wall, nil, []byte("value"), nil)
	Want(f.t, "add record", err, nil)
	buf, err := b.Build()
	Want(f.t, "build batch", err, nil)
	defer buf.Release()
	f.Log.NoteEpoch(epoch)
	at, err := f.Log.Append([]wire.Batch{buf.B}, epoch, At(0))
	Want(f.t, "append", err, nil)
	return at
}

// Pass advances the clock and runs the background work.
func (f *Fixture) Pass(d time.Duration) mem.Now {
	now := At(int((f.Runtime.Mono() + d).Milliseconds()))
	now.Wall += f.ClockError.Milliseconds()
	f.Runtime.Advance(now)
	f.Runtime.RunSpawned()
	return now
}

// The methods below implement the packages' Observer, Loop and Publisher interfaces.

func (f *Fixture) DiskSlow(time.Duration)   { f.Events = append(f.Events, "slow") }
func (f *Fixture) DiskFailed(error, func()) { f.Events = append(f.Events, "failed") }

func (f *Fixture) Wake()           { f.Wakes++ }
func (f *Fixture) Poll()           { f.Wakes++ }
func (f *Fixture) WakeClosing()    {}
func (f *Fixture) Closing() bool   { return false }
func (f *Fixture) Iterate(mem.Now) {}
func (f *Fixture) TakeFlush() bool { return false }
func (f *Fixture) AfterIteration() {}
func (f *Fixture) Err() error      { return f.offline }
func (f *Fixture) Abort(why error) { f.offline = why }

func (f *Fixture) Post(call func(mem.Now)) bool {
	call(f.Runtime.Now())
	return true
}

func (f *Fixture) LogView() (*storage.View, error) { return f.Log.View(), f.offline }
func (f *Fixture) ReportDamage()                   {}
