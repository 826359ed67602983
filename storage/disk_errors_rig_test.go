package storage

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A diskRig is one replica in sync mode, alone in its data directory.
type diskRig struct {
	t       *testing.T
	fs      *vfs.MemFS
	dir     *Dir
	log     *Log // nil while it is closed
	options Options
}

var rigFolder = partitionPath("/data", "orders", orders3)

// newDiskRig returns a log with segments at offsets 0, 4, 7 and 10, and a recovery point at its
// end, 12. It has two leader epochs, an idempotent producer and an aborted transaction.
func newDiskRig(t *testing.T, synced bool) *diskRig {
	r := &diskRig{t: t, fs: vfs.NewMemFS(1), options: Options{SegmentBytes: 4096, IndexInterval: 256, Compacted: true, Synced: synced}}
	r.must(r.openDir())
	r.must(r.create())
	abort := wire.Marker{Producer: wire.FirstTxnProducer, Number: 1}.Batch(orders3, 1)
	mustAppend(t, r.log, 1, maker{producer: 7}.batch(t), stampedBatch(1, 0, 10, wire.FirstTxnProducer), abort, maker{}.batch(t))
	r.log.NoteEpoch(2)
	for _, sizes := range [][]int{{99, 99, 99}, {99, 99, 99}, {99, 99}} {
		r.must(r.log.Roll())
		r.must(r.append(sizes...))
	}
	r.must(r.savePoint())
	return r
}

func (r *diskRig) must(err error) {
	if err != nil {
		r.t.Helper()
		r.t.Fatal(err)
	}
}

func (r *diskRig) openDirAt(name string) (*Dir, error) {
	o := testDir("one boot")
	o.Level, o.Journal = MaxLevel, 4*pageSize // one round fills a file
	return OpenDir(r.fs, name, o)
}

func (r *diskRig) openDir() (err error) {
	r.log = nil
	r.dir, err = r.openDirAt("/data")
	return err
}

func (r *diskRig) create() (err error) {
	r.log, err = r.dir.CreateReplica("orders", orders3, r.options, true, true, at(1))
	return err
}

func (r *diskRig) openLog() (err error) {
	r.log, err = r.dir.OpenReplica("orders", orders3, r.options, true, at(1))
	return err
}

func (r *diskRig) start() error { return inOrder(r.openDir, r.openLog) }

// kill starts a new process, which has yet to open the log.
func (r *diskRig) kill() {
	r.fs = r.fs.Clone()
	r.must(r.openDir())
}

func (r *diskRig) stop() error {
	end, err := r.log.Close()
	r.log = nil
	if err != nil {
		return err
	}
	return r.dir.Close([]CleanEnd{end})
}

// append adds a record for each size, all with the same key.
func (r *diskRig) append(sizes ...int) error {
	var batches []wire.Batch
	for _, size := range sizes {
		batches = append(batches, maker{value: size}.batch(r.t))
	}
	return errorOf(r.log.Append(batches, r.log.View().Epoch(), at(1)))
}

func (r *diskRig) flush() error     { return errorOf(r.log.Flush()) }
func (r *diskRig) savePoint() error { return r.dir.savePoint(r.log) }
func (r *diskRig) maintain() error  { return r.dir.Journal().Maintain() }
func (r *diskRig) commit() error {
	return r.dir.Journal().Commit([]*Log{r.log}, make([]wire.Offset, 1))
}

// journalRecord appends a record that is durable only in the journal.
func (r *diskRig) journalRecord() {
	r.must(r.flush())
	r.must(r.append(10))
	r.must(inOrder(r.commit, r.maintain, r.commit))
}

func (r *diskRig) requireUnlocked() {
	j := r.dir.Journal()
	if len(r.dir.saving)+len(j.lanes[0].token)+len(j.maintaining) > 0 {
		r.t.Error("a lock is still held")
	}
}

func (r *diskRig) remove(names ...string) { r.must(removeSynced(r.fs, rigFolder, names...)) }

func (r *diskRig) damage(base wire.Offset, position int64) {
	r.must(r.fs.FlipBit(segmentName(rigFolder, base, logSuffix), position, 1))
}

func errorOf[T any](_ T, err error) error { return err }

// inOrder runs steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// facts are statements about a log, such as that it serves a certain batch.
type facts map[string]bool

const distrusted = "distrusted"

func factsOf(l *Log) facts {
	if l == nil {
		return nil
	}
	v := l.View()
	all := facts{}
	for next := v.Start(); next < v.End(); {
		batches, err := contents(v, next, v.End(), 1<<20)
		for b, err := range wire.Batches(batches) {
			if err == nil && b.Count() > 0 && b.Verify() == nil {
				aborted := b.Transactional() && !b.Control() && len(v.Aborted(nil, b.BaseOffset(), b.NextOffset())) > 0
				all[fmt.Sprintf("(offset %d, epoch %d, CRC %x, aborted %t)", b.BaseOffset(), v.EpochBefore(b.NextOffset()), b.RecordsCRC(), aborted)] = true
			}
		}
		bad, damaged := errors.AsType[*CorruptRange](err)
		if !damaged {
			break
		}
		next = bad.To
	}
	if !l.Trusted() {
		all[distrusted] = true
	}
	return all
}

// recovered returns the facts that a start finds on a copy of the disk.
func (r *diskRig) recovered(disk *vfs.MemFS) facts {
	disk.SetCapacity(0)
	next := &diskRig{t: r.t, fs: disk, options: r.options}
	r.must(next.openDir())
	if next.dir.folderOf(orders3) != "" {
		r.must(next.openLog())
	}
	return factsOf(next.log)
}

// A diskCase is an operation in a certain situation.
type diskCase struct {
	name    string
	synced  bool             // Options.Synced
	prepare func(r *diskRig) // may be nil
	run     func(r *diskRig) error

	optional string // matches the calls, as "kind path", whose failure it may overcome
	unsynced string // matches the paths whose changes it need not make durable
}

// Indexes are rebuilt when they prove bad, preallocation only saves time, and these
// names are created or removed whether or not they exist.
const (
	alwaysOptional = `^(open|read|size|map|write|truncate|rename) .*\.(time)?index|^allocate .*\.log|^space .*partition|next-segment|` +
		`^stat .*/(|new|data|topics|quarantine|orphans|deleted|lost|journal-.)$`
	alwaysUnsynced = `\.tmp$|/lock$|/reserve$`
)

func either(always, more string) *regexp.Regexp {
	return regexp.MustCompile(strings.TrimSuffix(always+"|"+more, "|"))
}

// failEachCall runs each case once without a fault, and then once for each of its disk calls,
// which fails. The error must reach the caller, unless the call is optional and the result the same.
// No crash may lose a fact that holds both before and after the operation.
func failEachCall(t *testing.T, cases ...diskCase) {
	testenv.Sequential(t)
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			want := c.runHealthy(t)
			optional := either(alwaysOptional, c.optional)
			for n, op := range want.calls {
				if op.Kind != vfs.OpClose && op.Kind != vfs.OpDropCache && (op.Err == nil || notExist(op.Err)) {
					c.runFailing(t, n, optional, want)
				}
			}
		})
	}
}

func (c diskCase) rig(t *testing.T) *diskRig {
	r := newDiskRig(t, c.synced)
	if c.prepare != nil {
		c.prepare(r)
	}
	return r
}

// A healthyRun is what an operation does without a fault.
type healthyRun struct {
	calls         []vfs.Op
	before, after facts // that survive a power cut
	served        facts // by the open log afterwards
}

func (h healthyRun) requireKept(t *testing.T, when string, got facts) {
	for fact := range h.before {
		if h.after[fact] && !got[fact] {
			t.Errorf("%s: lost %s", when, fact)
			return
		}
	}
}

// runHealthy also cuts the power before each fsync of a folder, and requires the result to be durable.
func (c diskCase) runHealthy(t *testing.T) (h healthyRun) {
	r := c.rig(t)
	h.before = r.recovered(r.fs.Crash(vfs.CrashNone))
	earlier := r.fs.Changes()
	crashes := map[string]facts{}
	r.fs.AfterOp(func(op vfs.Op) { h.calls = append(h.calls, op) })
	r.fs.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpRename && !strings.HasSuffix(op.Name, nextSegmentName) && slices.Contains(r.fs.Unsynced(""), op.Name) {
			t.Errorf("%s is renamed before it is durable", op.Name)
		}
		if op.Kind == vfs.OpSyncDir {
			for kept, disk := range r.fs.Crashes(testenv.Cases(30)) {
				crashes[fmt.Sprintf("a power cut at call %d that %s", len(h.calls), kept)] = r.recovered(disk)
			}
		}
		return nil
	})
	r.must(c.run(r))
	r.fs.BeforeOp(nil)
	r.fs.AfterOp(nil)
	if len(h.calls) == 0 {
		t.Fatal("the operation does not call the disk")
	}
	if left := slices.DeleteFunc(unsyncedPaths(r.fs, "/", earlier), either(alwaysUnsynced, c.unsynced).MatchString); len(left) > 0 {
		t.Errorf("not durable: %v", left)
	}
	h.after, h.served = r.recovered(r.fs.Crash(vfs.CrashNone)), factsOf(r.log)
	healthyRun{before: h.before, after: r.recovered(r.fs.Clone())}.requireKept(t, "a power cut afterwards", h.after)
	for when, got := range crashes {
		h.requireKept(t, when, got)
	}
	r.requireUnlocked()
	return h
}

// unsyncedPaths lists the files and names under a path that have a pending effect later than the given one.
func unsyncedPaths(fs *vfs.MemFS, name string, after uint64) (paths []string) {
	n, _ := fs.Inspect(name)
	for _, e := range n.Unsynced() {
		// An outdated marker of the newest segment is harmless.
		if e.Number > after && !strings.HasPrefix(e.Removed, newestPrefix) {
			paths = append(paths, path.Join(name, e.Removed, e.Name))
		}
	}
	for base := range n.Children() {
		paths = append(paths, unsyncedPaths(fs, path.Join(name, base), after)...)
	}
	return slices.Compact(paths)
}

func (c diskCase) runFailing(t *testing.T, n int, optional *regexp.Regexp, want healthyRun) {
	op := want.calls[n]
	call := op.Kind + " " + op.Name
	when := fmt.Sprintf("call %d fails, %s", n, call)
	r := c.rig(t)
	r.fs.Fail("", n+1, syscall.EIO)
	err := c.run(r)
	r.fs.Heal()
	got := r.recovered(r.fs.Crash(vfs.CrashNone))
	want.requireKept(t, when+", then the power", got)
	if op.Changes() {
		want.requireKept(t, when+", then the process", r.recovered(r.fs.Clone()))
	}
	outdatedMarker := op.Kind == vfs.OpRemove && strings.Contains(op.Name, newestPrefix)
	switch {
	case err != nil:
		if !errors.Is(err, syscall.EIO) || strings.HasPrefix(op.Kind, vfs.OpSync) && !errors.Is(err, ErrSync) {
			t.Errorf("%s: the error hides its cause: %v", when, err)
		}
	case !optional.MatchString(call) && !outdatedMarker:
		t.Errorf("%s: no error", when)
	case !maps.Equal(got, want.after) || !maps.Equal(factsOf(r.log), want.served):
		t.Errorf("%s: no error, but another result: %v, and after a power cut %v", when, factsOf(r.log), got)
	}
}
