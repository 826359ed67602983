package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A Dir is one data directory: whose it is, how its last use ended, which
// partitions lie in it and from where their logs are to be recovered.
//
// Delete and Orphan take names away: nothing is created, deleted or orphaned
// beside them. Otherwise all methods may run at once.
//
// An fsync that fails is final: the method that meets it calls Fail, and every
// later change returns that error.
type Dir struct {
	identity statefile.Identity
	fs       vfs.FS // watched
	waits    *waits
	path     string
	boot     string
	lock     io.Closer
	volume   vfs.Volume    // nil: its Sync cannot be believed
	doubted  atomic.Bool   // it said once that a file had failed, and not which
	syncing  chan struct{} // holds a token from the start of its Sync until doubted has the outcome
	reserve  reserve
	files    *openFiles
	level    atomic.Int32 // see Level
	start    DirStart
	found    []FoundPartition
	unfit    []FoundPartition // those with an Err
	alive    int64            // the newest append time that the last start left, ms; 0: not known
	saving   chan struct{}    // holds a token while recovery-points, inventory, identity or running is written
	making   sync.Mutex       // held while the folder of a topic is made
	origin   origin
	deleting atomic.Int32 // calls of Delete in progress
	purgeDue atomic.Bool

	mu        sync.Mutex // a leaf: never held during I/O
	report    []string
	failed    error
	closed    bool
	suspect   bool                                 // Recovered is owed
	journaled bool                                 // the running marker may say that a journal is in use; guarded by saving
	noPoints  bool                                 // the start found no usable recovery points
	paths     map[wire.PartitionID]string          // changed by setPath
	topics    map[wire.TopicID]int                 // how many paths each has
	open      map[wire.PartitionID]bool            // opened or created by this start
	points    map[wire.PartitionID]statefile.Point // as recovery-points has them, except for those in forgotten
	forgotten []wire.PartitionID
	ends      map[wire.PartitionID]statefile.CleanEnd // of the last stop, until opened

	inventory statefile.Inventory       // as on disk; nil: there is none
	moved     map[wire.PartitionID]bool // where paths may differ from inventory

	// The bodies of two files, so that a save encodes only what has changed. They are guarded by saving.
	pointsBody, inventoryBody []byte
}

// DirOptions say whose a data directory is to be.
type DirOptions struct {
	Node    wire.NodeID
	Cluster wire.UUID        // zero: whichever it has; a new one if it is formatted
	Boot    string           // the kernel's boot id; "": not known, hence never the same
	Format  bool             // make it a data directory if it is empty or absent
	NewID   func() wire.UUID // ids for what is formatted; random
	Reserve int64            // bytes of the reserve; 0: 64 MiB, below 0: none
	Level   int              // feature level of a directory that is formatted; at least feature.MinLevel
	Files   int              // older segments kept open at most; 0: 512
	Journal int64            // bytes that the journal may grow to, at most 1 GiB; 0: 64 MiB, below 0: none

	// SyncWorkers is how many segments the journal fsyncs at once. Up to 1, no goroutine is started.
	SyncWorkers int

	// KeepJournal leaves the replay, and the report of any damage, to the next start.
	// If there is a journal, only the metadata log can be used, and no stop is clean.
	KeepJournal bool
}

// OpenDir takes a data directory into use: steps 1 and 2 of recovery. It fails
// with ErrLocked while another process has it, with ErrIdentity if it is
// another node's or cluster's, or nobody's and not to be formatted or not empty.
//
// It reads every feature level. The caller raises an old directory to feature.MinLevel before it opens a log.
func OpenDir(fsys vfs.FS, name string, o DirOptions) (*Dir, error) {
	w := &waits{}
	files := newOpenFiles(o.Files)
	births, _ := fsys.(vfs.BirthTimes)
	caches, _ := fsys.(vfs.CacheIdentifier)
	fsys = watchedFS{evictingFS{fsys, files}, w}
	d := &Dir{fs: fsys, waits: w, path: path.Clean(name), files: files, saving: make(chan struct{}, 1), syncing: make(chan struct{}, 1),
		open: map[wire.PartitionID]bool{}}
	if o.Reserve == 0 {
		o.Reserve = reserveBytes
	}
	files.journal = newJournal(d, o)
	d.origin = origin{fs: fsys, births: births, dir: d.path}
	d.reserve = reserve{fsys, d.in(reserveName), o.Reserve, make(chan struct{}, 1)}
	if err := prepareDir(fsys, d.path, o.Format); err != nil {
		return nil, err
	}
	lock, err := fsys.Lock(d.in(lockName))
	if err != nil {
		return nil, err
	}
	d.lock = lock
	if caches != nil {
		o.Boot = statefile.WithCache(o.Boot, caches.CacheID(d.path))
	}
	if d.volume, err = fsys.Volume(d.path); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return nil, errors.Join(err, lock.Close())
	}
	if err := d.load(o); err != nil {
		return nil, errors.Join(fmt.Errorf("open data directory %s: %w", d.path, err), d.letGo())
	}
	return d, nil
}

func (d *Dir) load(o DirOptions) error {
	formatted, err := d.identify(o)
	if err != nil {
		return err
	}
	if err := d.begin(formatted, o.Boot); err != nil {
		return err
	}
	if err := d.loadPoints(); err != nil {
		return err
	}
	if err := d.loadInventory(); err != nil {
		return err
	}
	if err := d.origin.load(); err != nil {
		return err
	}
	if err := tidyDir(d.fs, d.path); err != nil {
		return err
	}
	scan := dirScan{fs: d.fs, root: d.path, paths: map[wire.PartitionID]string{}}
	if err := scan.run(); err != nil {
		return err
	}
	d.found = scan.found
	for _, p := range d.found {
		if p.Err != nil {
			d.unfit = append(d.unfit, p)
		}
	}
	d.loadPaths(scan.paths)
	for _, dir := range scan.partial {
		d.say("%s was only partly created", dir)
	}
	if err := d.Journal().recover(o.KeepJournal); err != nil {
		return d.settle(err)
	}
	d.start.Empty = len(d.found) == 0 && len(d.points) == 0
	if err := d.forgetSetAside(); err != nil {
		return err
	}
	err = d.reserve.fill()
	if isDiskFull(err) || errors.Is(err, errors.ErrUnsupported) {
		d.say("the disk reserve is incomplete: %v", err)
		return nil
	}
	return err
}

// loadPoints reads the recovery points. After a clean stop the ends say them
// too. Without them every log is scanned from its start, which is slow and safe.
func (d *Dir) loadPoints() error {
	points, err := loadState(d, statefile.PointsFile, pointsName, statefile.DecodePoints)
	if err != nil && !notExist(err) {
		if !errors.Is(err, wire.ErrCorrupt) {
			return err
		}
		d.say("%v; without recovery points logs are scanned from their start", err)
	}
	if points == nil {
		points, d.noPoints = map[wire.PartitionID]statefile.Point{}, true
	}
	for id, e := range d.ends {
		points[id] = e.Point
	}
	for _, p := range points {
		d.alive = max(d.alive, p.AppendTime)
	}
	d.points, d.pointsBody = points, statefile.EncodePoints(points)
	return nil
}

func (d *Dir) in(name string) string { return d.path + "/" + name }

// ID returns the directory's own id.
func (d *Dir) ID() wire.UUID { return d.identity.Directory }

// Cluster returns the id of the cluster that the directory belongs to.
func (d *Dir) Cluster() wire.UUID { return d.identity.Cluster }

// Node returns the node that the directory belongs to.
func (d *Dir) Node() wire.NodeID { return d.identity.Node }

// Path returns the name that the directory was opened by.
func (d *Dir) Path() string { return d.path }

// FS returns the disk that it lies on, with Waiting looking on.
func (d *Dir) FS() vfs.FS { return d.fs }

// Start returns how the last use of the directory ended.
func (d *Dir) Start() DirStart { return d.start }

// Report returns what an operator should read about this start, a line each.
func (d *Dir) Report() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return append([]string(nil), d.report...)
}

func (d *Dir) say(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.report = append(d.report, d.path+": "+fmt.Sprintf(format, args...))
}

// usable returns why nothing may be changed in the directory.
func (d *Dir) usable() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return fmt.Errorf("data directory %s: %w", d.path, fs.ErrClosed)
	}
	return d.failed
}

// settle passes an error on, and ends the directory if it is a failed fsync.
func (d *Dir) settle(err error) error {
	if errors.Is(err, ErrSync) {
		d.Fail(err)
	}
	return err
}

// writeState replaces one of the directory's own files, from the reserve if it
// must.
func (d *Dir) writeState(kind statefile.Format, name string, body []byte) error {
	return d.withReserve(func() error { return writeState(kind, d.fs, d.in(name), body) })
}

// Known says whether recovery-points, or the last clean stop, names a partition:
// if so, it has been here, and a folder that is missing is a loss.
func (d *Dir) Known(id wire.PartitionID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.points[id]
	return ok
}

// SavePoints makes recovery points durable, those given in place of their old
// ones. It writes only if something differs. Points of partitions that were
// deleted meanwhile are left out. One save waits for another, else an older
// picture could be written over a newer one.
func (d *Dir) SavePoints(ps []Point) error {
	_, err := d.SaveProgress(ps, nil)
	return err
}

func (d *Dir) savePoints(ps []Point) error {
	changes, forgotten := d.changedPoints(ps)
	if len(changes) == 0 {
		return nil
	}
	body := statefile.PatchPoints(d.pointsBody, changes)
	if err := d.writeState(statefile.PointsFile, pointsName, body); err != nil {
		if errors.Is(err, ErrNoFiles) { // the file may have either content, so the next save must write
			d.mu.Lock()
			d.forgotten = append(statefile.SortedPartitions(changes), d.forgotten[forgotten:]...)
			d.mu.Unlock()
		}
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pointsBody, d.forgotten = body, slices.Delete(d.forgotten, 0, forgotten)
	for id, p := range changes {
		switch _, here := d.paths[id]; {
		case p == statefile.Point{}:
		case here:
			d.points[id] = p
		default: // it was deleted during the write
			d.forgotten = append(d.forgotten, id)
		}
	}
	return nil
}

// changedPoints returns what the file needs for ps and for deletions, and how many of d.forgotten that covers.
func (d *Dir) changedPoints(ps []Point) (changes map[wire.PartitionID]statefile.Point, forgotten int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changes = make(map[wire.PartitionID]statefile.Point, len(ps))
	for _, id := range d.forgotten {
		changes[id] = d.points[id]
	}
	for _, p := range ps {
		p := statefile.Point(p)
		if !p.Valid() {
			panic(fmt.Sprintf("BUG: impossible recovery point %+v", p))
		}
		if _, here := d.paths[p.ID]; here && d.points[p.ID] != p {
			changes[p.ID] = p
		}
	}
	return changes, len(d.forgotten)
}

// LastAppendTime returns the newest append time among the recovery points that the
// directory held when it was opened, in Unix milliseconds, or 0.
func (d *Dir) LastAppendTime() int64 { return d.alive }
