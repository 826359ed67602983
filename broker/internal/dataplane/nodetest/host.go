package nodetest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Host is a cluster of one with the data directories "a" and "b". It belongs to one
// goroutine, and work happens only inside its methods.
type Host struct {
	Node       *node.Node
	Time       *clustertime.Clock
	Events     *events.Recorder
	FS         *vfs.MemFS
	Dirs       []*storage.Dir
	Coord      *coord.Coord
	Set        *repl.Set
	Reconciler *reconcile.Reconciler
	Work       *work.Set // for the service under test
	Log        *slog.Logger

	t     testing.TB
	now   mem.Now
	ids   uint64
	boots int
	level coord.Level
}

// New returns a started host with empty directories.
func New(t testing.TB) *Host { return NewAtLevel(t, coord.MaxLevel) }

// NewAtLevel is New for a cluster of that feature level.
func NewAtLevel(t testing.TB, level coord.Level) *Host {
	h := &Host{t: t, level: level, now: mem.Now{Wall: 1_800_000_000_000}, Log: slog.New(slog.NewTextHandler(t.Output(), nil))}
	h.Restart(vfs.NewMemFS(1))
	return h
}

// Restart abandons the node and starts another on fs, as after a reboot. It replaces
// the host's fields.
func (h *Host) Restart(fs *vfs.MemFS) {
	h.t.Helper()
	h.boots++
	h.Time = clustertime.New(h.Now)
	h.FS, h.Work = fs, work.NewSet(h.Now, h.Log)
	h.Events = &events.Recorder{Now: h.Now, Inline: h.Log}
	c := node.Config{ID: 1, Dirs: []string{"a", "b"}, Level: h.level, Archive: emptyArchive{}}
	h.Node = node.New(c, node.Env{
		FS: fs, Boot: fmt.Sprint(h.boots), NewID: h.NewID, Now: h.Now, Log: h.Log, Events: h.Events, Manual: true,
		Time: h.Time,
		Yield: func() error {
			if !h.step() {
				return errors.New("the start is stuck")
			}
			return nil
		},
	})
	h.Must(h.Node.Open())
	h.Dirs, h.Coord, h.Set, h.Reconciler = h.Node.Dirs().Open(), h.Node.Coord(), h.Node.Set(), h.Node.Reconciler()
}

// Attach passes the metadata and peer requests to the service under test.
func (h *Host) Attach(changed func(*coord.Image), handlers node.Handlers) {
	h.Must(h.Node.Attach(node.Subscriber{TopicDeleted: func(wire.TopicID) {}, Changed: changed}, handlers))
}

// NewPlane returns a data plane with the given limits.
func (h *Host) NewPlane(limits admission.Config) *dataplane.Plane {
	limits.Dirs, limits.Now = h.Dirs, h.Now
	limits.Load = func() float64 { return 0 }
	limits.OnRefusal = func(wire.Limit, string, int64) {}
	limits.OnWatermark = func(bool, ...slog.Attr) {}
	return dataplane.New(dataplane.Config{
		Image: h.Node.Image, Resolve: h.Node.Barriers().Resolve, Partition: h.Node.Leader, Dirs: h.Dirs, Admission: admission.New(limits),
		Replicas: h.Set, Memory: mem.NewBudget(64 << 20), Work: h.Work, Now: h.Now, Parallelism: 1, IOWorkers: 1, MaxDelayed: 16,
		Rights: dataplane.Rights{
			Produce: wire.OpWrite, Transact: wire.OpWrite, Fetch: wire.OpRead,
			ListOffsets: wire.OpDescribe, Trim: wire.OpDelete,
		},
	})
}

func (h *Host) step() (worked bool) {
	return h.Node.StepMetadata(h.now) || h.Node.Set().Turn(h.now) || h.Node.Control().Drain() || h.Work.Drain()
}

// Settle runs all work that needs no time to pass.
func (h *Host) Settle() {
	for h.step() {
	}
}

// Serve passes a request to a service's method, and returns the outcome.
func Serve[R any](h *Host, who *admission.Caller, method func(*admission.Caller, R, func(wire.Message, error)), req R) (resp wire.Message, err error) {
	h.t.Helper()
	err = h.Wait(func(done func(error)) {
		method(who, req, func(m wire.Message, err error) {
			resp = m
			done(err)
		})
	})
	return resp, err
}

// Call passes an encoded request to a listener, and decodes its response.
func (h *Host) Call(serve func(*rpc.Call), req, resp wire.Message) error {
	h.t.Helper()
	return h.Wait(func(done func(error)) { rpc.CallLocal(serve, req, resp, func(_ *mem.Buf, err error) { done(err) }) })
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
	h.ids++
	binary.LittleEndian.PutUint64(id[:], h.ids*0x9E3779B97F4A7C15)
	return id
}

const tick = 100 * time.Millisecond

// Advance lets d pass, rounded up to a tenth of a second.
func (h *Host) Advance(d time.Duration) {
	for h.Settle(); d > 0; d -= tick {
		h.Step(tick)
	}
}

// Step lets time pass at once, for waits that are shorter than the steps of Advance.
func (h *Host) Step(d time.Duration) {
	h.now.Mono += d
	h.now.Wall += d.Milliseconds()
	h.Settle()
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

// Skip moves the clock without running anything, so a job may call it.
func (h *Host) Skip(d time.Duration) {
	h.now.Mono += d
	h.now.Wall += d.Milliseconds()
}

type emptyArchive struct{}

func (emptyArchive) End(*coord.Image, wire.PartitionID) (wire.Offset, wire.Epoch) {
	return 0, wire.NoEpoch
}

func (emptyArchive) Start(_ *coord.Image, _ wire.PartitionID, local wire.Offset) wire.Offset {
	return local
}

// StepClock moves the wall clock alone.
func (h *Host) StepClock(d time.Duration) { h.now.Wall += d.Milliseconds() }
