package nodetest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/reconcile"
	"github.com/teralog/teralog/broker/internal/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Host is a cluster of one with the data directories "a" and "b". It belongs to one
// goroutine, and work happens only inside its methods.
type Host struct {
	FS         *storage.MemFS
	Dirs       []*storage.Dir
	Coord      *coord.Coord
	Set        *repl.Set
	Reconciler *reconcile.Reconciler
	Work       *work.Set // for the service under test
	Log        *slog.Logger

	t     *testing.T
	now   mem.Now
	ids   uint64
	boots int
	fatal error
}

// New returns a started host with empty directories.
func New(t *testing.T) *Host {
	h := &Host{t: t, now: mem.Now{Wall: 1_800_000_000_000}, Log: slog.New(slog.NewTextHandler(t.Output(), nil))}
	h.Restart(storage.NewMemFS(1))
	return h
}

// Restart abandons the node and starts another on fs, as after a reboot. It replaces
// the host's fields.
func (h *Host) Restart(fs *storage.MemFS) {
	h.t.Helper()
	h.boots++
	h.FS, h.Work = fs, work.NewSet(h.Now, h.Log)
	h.Dirs = nil
	self := coord.Registration{Node: 1, Incarnation: h.NewID(), MinLevel: coord.Level1, MaxLevel: coord.MaxLevel}
	var spaces []coord.DirSpace
	for _, path := range []string{"a", "b"} {
		d, err := storage.OpenDir(fs, path, storage.DirOptions{Node: 1, Cluster: wire.UUID{1}, Boot: fmt.Sprint(h.boots), Format: true, NewID: h.NewID, Reserve: -1})
		h.Must(err)
		h.Dirs, spaces = append(h.Dirs, d), append(spaces, coord.DirSpace{ID: d.ID(), Free: 1 << 40})
		self.Dirs = append(self.Dirs, coord.BrokerDir{ID: d.ID(), Path: path, Start: d.Start().Number})
	}
	var err error
	h.Coord, err = coord.Open(h.Dirs[0], coord.Options{
		Node: 1, Level: coord.MaxLevel, Log: h.Log, Random: h.random,
		NewTopicID: func() wire.TopicID { return wire.TopicID(h.random()) },
		Dirs:       func() []coord.DirSpace { return spaces },
		OnImage: func(_, _ *coord.Image) {
			if h.Reconciler != nil {
				h.Reconciler.Wake()
			}
		},
	}, h.now)
	h.Must(err)
	h.Set = repl.NewSet(repl.SetConfig{Dirs: h.Dirs, Self: 1, Manual: true, Log: h.Log, OnEvent: func(e repl.Event) { h.Reconciler.Observe(e) }})
	h.Reconciler = reconcile.New(reconcile.Config{
		Coord: h.Coord, Set: h.Set, Dirs: h.Dirs, Work: h.Work, Parallel: 1, Now: h.Now, Log: h.Log, Registration: self,
		Settings: func(t *coord.Topic) repl.Settings { return repl.Settings{Flush: repl.Sync, Log: t.Config.Storage()} },
		MayOpen:  func() error { return nil },
		Opened:   func(string, wire.PartitionID, *repl.Partition, error) {},
		DirError: func(*storage.Dir, error) bool { return false },
		Fatal:    func(err error) { h.fatal = err },
	})
	h.Must(h.Wait(func(done func(error)) { h.Must(h.Reconciler.Start(func() { done(nil) })) }))
}

// Fatal returns the error after which the process would end, or nil.
func (h *Host) Fatal() error { return h.fatal }

// Settle runs all work that needs no time to pass.
func (h *Host) Settle() {
	for {
		worked, err := h.Coord.Turn(h.now)
		h.Must(err)
		if !worked && !h.Set.Turn(h.now) && !h.Work.Drain() {
			return
		}
	}
}

// Must fails the test with an error.
func (h *Host) Must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// Want fails the test unless err has the code.
func (h *Host) Want(code wire.Code, err error) {
	h.t.Helper()
	if wire.CodeOf(err) != code {
		h.t.Fatalf("error %v, want %v", err, code)
	}
}

// Now returns the manual clock's time.
func (h *Host) Now() mem.Now { return h.now }

// NewID returns the next of a fixed sequence of ids.
func (h *Host) NewID() (id wire.UUID) {
	binary.LittleEndian.PutUint64(id[:], h.random())
	return id
}

func (h *Host) random() uint64 {
	h.ids++
	return h.ids * 0x9E3779B97F4A7C15
}

const tick = 100 * time.Millisecond

// Advance lets d pass, rounded up to a tenth of a second.
func (h *Host) Advance(d time.Duration) {
	for h.Settle(); d > 0; d -= tick {
		h.now.Mono += tick
		h.now.Wall += tick.Milliseconds()
		h.Settle()
	}
}

// Wait starts op and returns its outcome, letting up to a minute pass if needed.
func (h *Host) Wait(op func(done func(error))) error {
	h.t.Helper()
	var outcomes []error
	op(func(err error) { outcomes = append(outcomes, err) })
	h.Settle()
	for deadline := h.now.Mono + time.Minute; len(outcomes) == 0 && h.now.Mono < deadline; {
		h.Advance(tick)
	}
	if len(outcomes) != 1 {
		h.t.Fatalf("outcomes %v, want exactly one", outcomes)
	}
	return outcomes[0]
}

// Submit commits a metadata command.
func (h *Host) Submit(cmd coord.Command) error {
	return h.Wait(func(done func(error)) { h.Coord.Submit(cmd, func(_ coord.Result, err error) { done(err) }) })
}

// Settings parses topic settings of the form "key=value".
func Settings(pairs ...string) (all []wire.Setting) {
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		all = append(all, wire.Setting{Key: key, Value: value})
	}
	return all
}

// Create creates a topic with flush=sync and returns its only partition.
func (h *Host) Create(name string, settings ...string) *repl.Partition {
	h.t.Helper()
	h.Must(h.Submit(coord.CreateTopic{Name: name, Partitions: 1, Settings: Settings(append(settings, "flush=sync")...)}))
	return h.Set.Replica(wire.PartitionID{Topic: h.Coord.Image().Topic(name).ID})
}

// Batch returns a batch of one record, given as "key=value", or as "key" for a tombstone.
func (h *Host) Batch(id wire.PartitionID, record string) wire.Batch {
	b := wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition})
	key, value, _ := bytes.Cut([]byte(record), []byte("="))
	_, err := b.Add(h.now.Wall, key, value, nil)
	h.Must(err)
	built, err := b.Build()
	h.Must(err)
	defer built.Release()
	return bytes.Clone(built.B)
}

// Append commits a Batch for each record.
func (h *Host) Append(p *repl.Partition, records ...string) {
	h.t.Helper()
	for _, r := range records {
		h.Must(h.Wait(func(done func(error)) {
			p.Submit([]repl.Write{{Batch: h.Batch(p.ID(), r), Acks: wire.AcksAll, Done: func(_ storage.Appended, err error) { done(err) }}})
		}))
	}
}

// Find returns a file below dir that contains text, and its position there. The name
// is empty if there is none.
func (h *Host) Find(dir, text string) (name string, position int64) {
	entries, err := h.FS.ReadDir(dir)
	h.Must(err)
	for _, e := range entries {
		name := dir + "/" + e.Name
		if e.Dir {
			if name, position = h.Find(name, text); name != "" {
				return name, position
			}
			continue
		}
		f, err := h.FS.Open(name, storage.Read)
		h.Must(err)
		content, err := io.ReadAll(io.NewSectionReader(f, 0, e.Size))
		h.Must(errors.Join(err, f.Close()))
		if i := bytes.Index(content, []byte(text)); i >= 0 {
			return name, int64(i)
		}
	}
	return "", 0
}

// Stored reports whether any file of the node contains text.
func (h *Host) Stored(text string) bool {
	return slices.ContainsFunc(h.Dirs, func(d *storage.Dir) bool {
		name, _ := h.Find(d.Path(), text)
		return name != ""
	})
}
