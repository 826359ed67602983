package raftstore

// The explorer uses a store as raft.Driver does, while a snapshot is written in the
// background. Each disk call may let the other side run, fail, or be followed by a kill or
// a power cut of a copy of the disk, which is loaded and compared with a model.
// A seed repeats exactly.
//
//	go test ./coord/internal/raftstore -run TestExplore -explore.seeds 5000
//	go test ./coord/internal/raftstore -run TestExplore -explore.seeds 1 -explore.from SEED -explore.trace

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

var (
	exploreFrom  = flag.Uint64("explore.from", 0, "first seed of TestExplore")
	exploreSeeds = flag.Uint64("explore.seeds", 40, "number of its seeds")
	exploreTrace = flag.Bool("explore.trace", false, "print each of its steps")
	exploreAll   = flag.Bool("explore.all", false, "continue after a seed has failed")
)

const (
	processesPerSeed = 4
	stepsPerProcess  = 12
	blockBytes       = 4096
)

var faultMixes = [][]syscall.Errno{
	nil, {syscall.ENOSPC}, {syscall.EMFILE}, {syscall.ENOSPC, syscall.EMFILE}, {syscall.ENOSPC, syscall.EIO},
}

func TestExplore(t *testing.T) {
	testenv.Sequential(t)
	for seed := *exploreFrom; seed < *exploreFrom+*exploreSeeds; seed++ {
		if err := explore(seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		if t.Failed() && !*exploreAll {
			return
		}
	}
}

// explore runs one seed and returns its first violation.
func explore(seed uint64) error {
	rnd := rand.New(rand.NewPCG(seed, 1))
	m := &machine{disk: vfs.NewMemFS(seed), reserve: []int64{-1, 16 * blockBytes}[seed%2]}
	for range processesPerSeed {
		p := &process{machine: m, rand: rnd, errnos: faultMixes[seed%uint64(len(faultMixes))]}
		p.run()
		if p.violation != nil {
			return p.violation
		}
		m = p.next
	}
	return nil
}

func trace(args ...any) {
	if *exploreTrace {
		fmt.Println(args...)
	}
}

// A machine is what outlives a process.
type machine struct {
	storeModel
	disk    *vfs.MemFS
	boot    int
	reserve int64
}

// start opens and loads the store, and compares it with the model.
func (m *machine) start() (*keeper, error) {
	k, err := keepAs(m.disk, fmt.Sprint(m.boot), 7, m.reserve)
	if err != nil {
		return nil, fmt.Errorf("no start: %w", err)
	}
	k.log.SetOptions(storage.Options{SegmentBytes: 6000})
	s, err := k.Load()
	if err != nil {
		return nil, fmt.Errorf("no start: %w", err)
	}
	state, err := k.State()
	if err != nil && err != raft.ErrNoSnapshot {
		return nil, err
	}
	return k, m.adopt(s, state)
}

// A process is one use of a machine's store.
type process struct {
	*machine
	rand       *rand.Rand
	store      *keeper
	background *backgroundSnapshot // nil: none has begun
	next       *machine            // as the end of the process left it; nil until then
	violation  error

	errnos []syscall.Errno // injected in short bursts
	errno  syscall.Errno
	burst  int // calls for which errno still applies
}

func (p *process) run() {
	p.disk.BeforeOp(p.beforeOp)
	p.disk.AfterOp(p.afterOp)
	defer p.end()
	var err error
	p.store, err = p.start()
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EMFILE) || !p.ok(err) {
		return
	}
	for n := 0; n < stepsPerProcess && p.next == nil; n++ {
		p.step()
	}
	if p.background != nil {
		p.background.finish()
	}
	if p.oneIn(3) {
		trace("STOP")
		if err := p.store.stop(); !storage.Shortage(err) {
			p.ok(err)
		}
	}
}

func (p *process) oneIn(n int) bool { return p.rand.IntN(n) == 0 }

// ok reports whether the caller may go on. Any error but raft.ErrNoRoom ends the process,
// and only a failing disk may cause one.
func (p *process) ok(err error) bool {
	if err == nil || p.next != nil {
		return p.next == nil
	}
	trace("ERROR", err)
	if errors.Is(err, raft.ErrNoRoom) {
		return false
	}
	if !errors.Is(err, syscall.EIO) {
		p.violation = err
	}
	p.end()
	return false
}

func (p *process) end() {
	if p.next == nil {
		p.next = p.crash()
		trace("END with power cut:", p.next.boot != p.boot, p.violation)
	}
}

// crash returns the machine that a kill or a power cut would leave now.
func (p *process) crash() *machine {
	m := *p.machine
	if p.oneIn(3) {
		m.disk = p.disk.Clone()
		return &m
	}
	models := []vfs.CrashModel{vfs.CrashNone, vfs.CrashPrefix, vfs.CrashPages, vfs.CrashTorn}
	m.disk = p.disk.Crash(models[p.rand.IntN(len(models))])
	m.boot++
	return &m
}

// probe crashes a copy of the machine and checks it.
func (p *process) probe() {
	m := p.crash()
	if _, err := m.start(); err != nil {
		p.ok(fmt.Errorf("%v (power cut: %t)", err, m.boot != p.boot))
	}
}

func (p *process) beforeOp(op vfs.Op) error {
	if b := p.background; b != nil && (b.running || p.oneIn(4)) {
		b.switchSides()
	}
	if p.next != nil {
		return vfs.ErrStopped
	}
	p.burst--
	if len(p.errnos) > 0 && (p.oneIn(100) || p.store != nil && op.Changes() && p.oneIn(25)) {
		p.errno = p.errnos[p.rand.IntN(len(p.errnos))]
		p.burst = 1 << p.rand.IntN(4)
	}
	if p.burst <= 0 {
		return nil
	}
	return p.fault(op)
}

// fault returns the error of the current burst, if op can fail with it.
func (p *process) fault(op vfs.Op) error {
	switch {
	case p.errno == syscall.ENOSPC && op.Kind == vfs.OpWrite:
		end := (op.Off + p.rand.Int64N(op.N+1)) / blockBytes * blockBytes
		return vfs.ShortWrite{N: int(max(end-op.Off, 0)), Err: p.errno}
	case p.errno == syscall.ENOSPC && op.Kind == vfs.OpAllocate,
		p.errno == syscall.EMFILE && (op.Kind == vfs.OpOpen || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpReadDir),
		p.errno == syscall.EIO && op.Changes():
		return p.errno
	}
	return nil
}

func (p *process) afterOp(op vfs.Op) {
	if p.next != nil || !op.Changes() {
		return
	}
	trace("   ", op.Kind, op.Name, op.To, op.Off, op.N, op.Err)
	if op.Kind != vfs.OpOpen && op.Err == nil && p.oneIn(30) {
		p.probe()
	}
	if p.oneIn(300) {
		p.end()
	}
}
