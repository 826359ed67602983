package storage

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/teralog/teralog/storage/vfs"
)

// A machine is what outlives a process: the disk, and what each log on it must hold.
type machine struct {
	fs    *vfs.MemFS
	boot  int
	logs  []logModel
	cause string // of the last crash
}

// The kinds of crashes. A remount loses the page cache, as a power cut does, but keeps the boot id.
const (
	kill     = "a kill"
	powerCut = "a power cut"
	remount  = "a remount"
)

func (m *machine) openDir(reserve int64) (*Dir, error) {
	o := testDir(fmt.Sprint(m.boot))
	o.Level, o.Journal, o.Reserve = MaxLevel, 16*pageSize, reserve
	return OpenDir(m.fs, "/data", o)
}

// A process is one use of a machine's data directory. The scheduler runs one of its tasks
// at a time, so they share all fields.
type process struct {
	*exploration
	*machine
	tasks  scheduler
	disk   faultyDisk
	dir    *Dir
	owners []*logOwner
	steps  int      // that the owners have taken
	next   *machine // as the end of the process left it; nil until then

	flushers                   int // running
	checkpointing, maintaining bool
}

// runProcess runs a process on m and returns the machine that it leaves.
func runProcess(x *exploration, m *machine) *machine {
	p := &process{exploration: x, machine: m}
	p.disk.p = p
	m.fs.BeforeOp(p.disk.before)
	m.fs.AfterOp(p.disk.after)
	p.tasks.start(p.main)
	if !p.tasks.run() {
		x.t.Fatalf("deadlock on %v", m.fs)
	}
	return p.next
}

func (p *process) main() {
	defer p.end("the last step")
	var err error
	p.dir, err = p.openDir(p.reserve)
	if !p.ok(err) || len(p.dir.unfit) > 0 {
		return
	}
	j := p.dir.Journal()
	p.tasks.addLocks(p.dir.saving, p.dir.syncing, p.dir.reserve.resizing, j.maintaining)
	for _, lane := range j.lanes {
		p.tasks.addLocks(lane.token)
	}
	for i := range p.logs {
		o := &logOwner{p: p, logModel: &p.logs[i]}
		p.owners = append(p.owners, o)
		p.tasks.start(o.run)
	}
	if p.oneIn(2) {
		p.tasks.await(func() bool { return p.steps >= stepsPerProcess || p.ended() })
		return
	}
	p.tasks.await(func() bool { return p.tasks.tasks == 1 })
	p.stop()
}

// stop tries a clean stop. No other task is running.
func (p *process) stop() {
	p.print("STOP")
	var ends []CleanEnd
	for _, o := range p.owners {
		if o.log == nil {
			return
		}
		end, err := o.log.Close()
		if !p.ok(err) {
			return
		}
		o.durable = o.end()
		ends = append(ends, end)
	}
	p.countIf(p.ok(p.dir.Recovered()) && p.ok(p.dir.Close(ends)), "clean stop")
}

// ok reports whether the caller may go on. It treats an error as package repl does.
func (p *process) ok(err error) bool {
	if err == nil || p.ended() {
		return !p.ended()
	}
	p.print("ERROR", err)
	if Shortage(err) || errors.Is(err, ErrInterrupted) || err == ErrStale {
		return false
	}
	if !errors.Is(err, syscall.EIO) {
		p.report(fmt.Errorf("a healthy disk failed: %w", err))
	}
	if p.dir != nil {
		p.dir.Fail(err)
	}
	p.end("a failure")
	return false
}

// report ends the exploration unless violation is nil.
func (p *process) report(violation error) {
	if violation != nil && !p.ended() {
		p.violation = violation
		p.end("a violation")
	}
}

// end crashes the process. Its tasks then find the disk stopped, and return.
func (p *process) end(cause string) {
	if !p.ended() {
		p.next = p.crash()
		p.print("END after", cause, "by", p.next.cause)
	}
}

func (p *process) ended() bool { return p.next != nil }

// crash returns the machine that some kind of crash would leave now.
func (p *process) crash() *machine {
	m := &machine{boot: p.boot, logs: slices.Clone(p.logs)}
	m.cause = []string{kill, kill, powerCut, powerCut, powerCut, remount}[p.rand.IntN(6)]
	if m.cause == powerCut {
		m.boot++
	}
	if m.cause != kill {
		m.fs = p.fs.Crash([]vfs.CrashModel{vfs.CrashNone, vfs.CrashPrefix, vfs.CrashPages, vfs.CrashTorn}[p.rand.IntN(4)])
	} else {
		m.fs = p.fs.Clone()
	}
	m.fs.SetCapacity(0)
	for i := range m.logs {
		log := &m.logs[i]
		log.mayDistrust = log.mayDistrust || p.disk.failed || m.cause != kill && mayTear(p.fs, log.path())
	}
	return m
}

// mayTear reports whether a power cut may leave a torn segment or a gap in a log's folder.
// Recovery cannot tell those from a loss.
func mayTear(fs *vfs.MemFS, folder string) bool {
	dir, _ := fs.Inspect(folder)
	for _, names := range []map[string]vfs.Node{dir.Children(), dir.DurableChildren()} {
		for name, file := range names {
			if strings.HasSuffix(name, logSuffix) && len(file.Unsynced()) > 0 {
				return true
			}
		}
	}
	return slices.ContainsFunc(dir.Unsynced(), func(e vfs.Change) bool {
		return strings.HasSuffix(e.Name, logSuffix) && e.Node.Size() > 0
	})
}

// probe crashes a copy of the machine and checks one of its logs.
func (p *process) probe(partition int32) {
	if p.ended() {
		return
	}
	p.reached["crash checked"]++
	m := p.crash()
	if err := p.checkRecovery(m, &m.logs[partition]); err != nil {
		p.report(fmt.Errorf("%w (partition %d, after %s)", err, partition, m.cause))
	}
}

func (p *process) checkRecovery(m *machine, want *logModel) error {
	d, err := m.openDir(p.reserve)
	if err != nil {
		return fmt.Errorf("no start: %w", err)
	}
	journal := d.Journal().Stats()
	if journal.Damage != nil {
		return fmt.Errorf("damaged journal: %w", journal.Damage)
	}
	p.countIf(journal.Replayed > 0, "journal replayed")
	l, err := want.open(d)
	if err != nil {
		return fmt.Errorf("no start: %w", err)
	}
	if err := want.checkRecovered(l); err != nil {
		return err
	}
	if d.start.warm && !d.start.Clean {
		seen, kept := fileNames(p.t, m.fs, l), fileNames(p.t, m.fs.Crash(vfs.CrashNone), l)
		if !slices.Equal(seen, kept) {
			return fmt.Errorf("recovery is not durable: it leaves %v, and a power cut %v", seen, kept)
		}
	}
	return nil
}
