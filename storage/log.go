package storage

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// ErrDiskFull says that the disk had no room. What was asked for has been
// undone: no record is in the log because of it.
var ErrDiskFull error = &wire.Error{Code: wire.CodeDiskFull, Message: "no space left for the log"}

// ErrNoFiles says that no descriptor was left for the log's next file. No record
// is in the log because of what was asked for.
var ErrNoFiles error = &wire.Error{Code: wire.CodeBusy, Message: "too many files are open"}

// ErrOffsetLimit says that the batches would reach offset 2^63-1. Nothing was
// appended.
var ErrOffsetLimit error = &wire.Error{Code: wire.CodeOffsetLimit, Message: "offsets would pass 2^63-1"}

// ErrBroken says that the log no longer knows what its file holds, since
// undoing a failed write failed too. Its data directory must fail.
var ErrBroken = errors.New("log is broken")

// maxRelative bounds offsets and positions within a segment, inclusive: index
// entries hold both in 32 bits.
const maxRelative = math.MaxInt32

// writeBytes bounds what one write joins from several batches, in bytes.
const writeBytes = 8 << 20

// gatherBytes is from what average size on batches are not joined, in bytes.
const gatherBytes = 8 << 10

// buffers lends the memory for joined writes and header reads.
var buffers = mem.NewPool("storage")

// Options are the settings of one log. A zero field means the default.
type Options struct {
	SegmentBytes      int64         // roll before a segment grows past it; default 1 GiB
	SegmentAge        time.Duration // roll when the first batch is older; default 7 days
	IndexInterval     int           // bytes of log between index entries; default 4 KiB
	SnapshotBytes     int64         // log between two producer snapshots at most; default 64 MiB
	CacheBytes        int64         // a flush drops all but so many of the newest from the page cache; default: it drops none
	RetentionBytes    int64         // oldest segments go while more remains; default no limit
	RetentionAge      time.Duration // segments go when their last append is older; default no limit
	ProducerRetention time.Duration // how long an idle producer is known; default 24 h
	MaxProducers      int           // producers known at once; default 100,000
	AppendTime        bool          // records' time is the leader's append time
	Compacted         bool          // replicas of this log are compacted

	// Synced says that nothing ever depended on this log's bytes before they
	// were flushed. Bad bytes followed by a valid, contiguous batch were then
	// durable once: recovery calls them damage, not a torn tail.
	Synced bool
}

func (o Options) filled() Options {
	o.SegmentBytes = min(orDefault(o.SegmentBytes, 1<<30), maxRelative)
	o.SegmentAge = orDefault(o.SegmentAge, 7*24*time.Hour)
	o.IndexInterval = orDefault(o.IndexInterval, 4<<10)
	o.SnapshotBytes = orDefault(o.SnapshotBytes, 64<<20)
	o.ProducerRetention = orDefault(o.ProducerRetention, 24*time.Hour)
	o.MaxProducers = orDefault(o.MaxProducers, DefaultMaxProducers)
	return o
}

func orDefault[T int | int64 | time.Duration](v, otherwise T) T {
	if v <= 0 {
		return otherwise
	}
	return v
}

// A Log is one partition's log on disk.
//
// One goroutine owns it and may call every method. View may be called from
// anywhere, and so may Flush and Checkpoint.Run, each by one goroutine at a
// time. Everything readers need they find in the View.
type Log struct {
	home       *home
	topic      string
	o          Options
	producers  *producer.State
	epochs     epochs
	report     RecoveryReport
	replica    replicaState
	cleaned    cleanedState
	superseded supersededMarker
	journaled  bool // see ExpectJournal
	oversized  bool // the active file still holds batches that a truncation has removed

	view   atomic.Pointer[View]
	place  func() *View // where the next view is written
	sealed []*segment   // ascending, without the active one; shared with views, replaced on change
	doomed []*segment   // below start, still on disk
	active *segment
	file   vfs.File               // of active
	parts  [][]byte               // of one write
	space  pagecache.Preallocator // of file
	seen   wire.Offset            // the log end at the last Rest
	tail   index.Index
	start  wire.Offset
	sums   sums  // of sealed
	newest int64 // greatest append time there ever was, ms
	broken error

	dirty        bool          // something changed that the last recovery point does not say
	unheard      bool          // what became of the last one is not known
	unsnapped    int64         // bytes appended since the last producer snapshot
	snapshots    []wire.Offset // the producer snapshots on disk, ascending
	replayPhase  replayPhase
	point        Point       // the newest one made
	durableStart wire.Offset // the start that recovery-points names

	looked   mem.Now       // when Retain looked last, or the log was opened
	careful  time.Duration // on the monotonic clock: until then age is not quite believed
	withheld int64         // bytes that the last Retain kept for that

	flush flusher
	next  nextSegments
	back  writeBack // WriteBack's
}

// sums are taken over sealed segments.
type sums struct{ bytes, maxTime int64 }

// A home is what the segments of one log share.
type home struct {
	fs         vfs.FS
	path       string
	id         wire.PartitionID
	files      *openFiles
	damage     damages
	keys       keyFiles
	dropBehind pagecache.DropBehind
	syncs      syncGuard
	newest     newestMarker
	latest     *atomic.Pointer[View]   // the newest view, for readers whose segment was replaced
	every      int64                   // bytes of log between index entries
	options    atomic.Pointer[Options] // Log.o, for other goroutines than the owner
	warmTail   atomic.Int64            // see SetWarmTail
	probes     atomic.Int64            // index entries that look-ups compared

	supersededEnd atomic.Int64 // Log.superseded.end, for other goroutines than the owner
	compactingTo  atomic.Int64 // the offset that the running compaction may reach; 0: none runs

	unreadable atomic.Bool // opening a segment has failed at some time

	newNames bool // index files were made since the last recovery point; the owner's
}

// createLog makes the empty log in path, whose manifest is already durable.
func createLog(fs vfs.FS, path, topic string, id wire.PartitionID, o Options, files *openFiles, now mem.Now) (*Log, error) {
	l := newLog(fs, path, topic, id, o, files)
	if err := l.begin(0); err != nil {
		return nil, fmt.Errorf("create log %s: %w", path, noRoom(err))
	}
	if err := syncDir(fs, path); err != nil {
		l.release()
		return nil, fmt.Errorf("create log %s: %w", path, err)
	}
	l.active.named.Store(true)
	l.dirty, l.durableStart, l.looked = true, 0, now
	l.resum()
	return l, nil
}

func newLog(fs vfs.FS, path, topic string, id wire.PartitionID, o Options, files *openFiles) *Log {
	o = o.filled()
	if files == nil {
		files = newOpenFiles(0)
	}
	all := new(struct { // an append touches all three, and so has fewer cache misses
		producers producer.State
		log       Log
		home      home
	})
	l, h := &all.log, &all.home
	*h = home{fs: fs, path: path, id: id, files: files, every: int64(o.IndexInterval)}
	h.options.Store(&o)
	all.producers.Replace(producer.New(o.producerLimits()))
	*l = Log{home: h, topic: topic, o: o, producers: &all.producers, newest: math.MinInt64}
	l.place = func() *View { return new(View) }
	l.epochs = epochs{home: h}
	l.next.home = h
	h.latest, h.syncs = &l.view, syncGuard{make(chan struct{}, 1), &l.flush}
	return l
}

// begin makes the segment at base the active one. Its name is durable only
// after the next Flush.
func (l *Log) begin(base wire.Offset) error {
	s := newSegment(l.home, base)
	f, err := l.home.fs.Open(s.name(logSuffix), vfs.CreateNew)
	if err != nil {
		return err
	}
	l.writeTo(s, f, 0)
	return nil
}

// writeTo makes s the active segment, whose file f is empty and has so many bytes of
// disk space.
func (l *Log) writeTo(s *segment, f vfs.File, allocated int64) {
	l.home.files.pin(s, f)
	s.verified.Reset(0)
	l.active, l.file, l.tail = s, f, index.New(s.base)
	l.space.Reset(allocated)
}

// SetOptions changes the settings of an open log; the owner calls it. A greater
// SegmentBytes applies from the next segment on. IndexInterval and Synced stay.
func (l *Log) SetOptions(o Options) {
	o = o.filled()
	o.IndexInterval, o.Synced = l.o.IndexInterval, l.o.Synced
	l.o = o
	l.home.options.Store(&o)
	l.producers.SetLimits(o.producerLimits())
}

// ID returns the partition's id.
func (l *Log) ID() wire.PartitionID { return l.home.id }

// Topic returns the name of the partition's topic.
func (l *Log) Topic() string { return l.topic }

// View returns the newest picture of the log. Any goroutine may call it.
func (l *Log) View() *View { return l.view.Load() }

// PlaceViews has each later View written to where place points, which must be
// memory that nobody reads yet; the log never writes to it again. Whoever wraps
// views in larger ones of their own need not allocate twice. The owner's.
func (l *Log) PlaceViews(place func() *View) { l.place = place }

// Producers returns what the log knows of idempotent producers; the owner's.
func (l *Log) Producers() *Producers { return (*Producers)(l.producers) }

// Recovery returns what opening the log found; zero after a create.
func (l *Log) Recovery() RecoveryReport { return l.report }

// LogStats are a log's counters at one moment.
type LogStats struct {
	Start, End, Flushed wire.Offset
	Bytes               int64
	Segments            int
	Damaged             int   // ranges known to be damaged
	Probes              int64 // index entries that look-ups compared
}

// Stats returns the log's counters. Any goroutine may call it.
func (l *Log) Stats() LogStats {
	v := l.View()
	return LogStats{
		Start: v.start, End: v.End(), Flushed: l.Flushed(), Bytes: v.bytes,
		Segments: len(v.sealed) + 1, Damaged: len(v.home.damage.all()), Probes: v.home.probes.Load(),
	}
}

// publish shows readers the log as it is now.
func (l *Log) publish() {
	v := l.place()
	*v = View{
		home: l.home, sealed: l.sealed, active: l.active, tail: l.tail,
		epochs: l.epochs.list, txns: l.producers.Txns(), start: l.start, cleaned: l.cleaned.end(), lastAppend: l.newest,
		bytes: l.sums.bytes + l.tail.Size(), maxTime: max(l.sums.maxTime, l.tail.MaxTime()),
	}
	l.view.Store(v)
}

// resum counts the sealed segments after they changed, and publishes.
func (l *Log) resum() {
	l.sumSealed()
	l.publish()
}

func (l *Log) sumSealed() {
	l.sums = sums{maxTime: math.MinInt64}
	for _, s := range l.sealed {
		l.sums.bytes += s.final.Size()
		l.sums.maxTime = max(l.sums.maxTime, s.final.MaxTime())
	}
}

// noRoom makes err wrap ErrDiskFull if the disk had no room, ErrNoFiles if the
// process had none for another descriptor.
func noRoom(err error) error {
	switch {
	case isDiskFull(err) && !errors.Is(err, ErrDiskFull):
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	case noDescriptors(err) && !errors.Is(err, ErrNoFiles):
		return fmt.Errorf("%w: %w", ErrNoFiles, err)
	}
	return err
}

// isDiskFull reports whether the disk had no room. One that only an fsync tells of
// is a failed fsync.
func isDiskFull(err error) bool {
	return !errors.Is(err, ErrSync) && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT))
}

// Close flushes everything, closes the files and returns where the log ends.
// The log is not used again; readers that hold a Range may finish. A log that
// failed returns an error and has no clean end.
func (l *Log) Close() (CleanEnd, error) {
	defer l.release()
	if l.broken != nil {
		return CleanEnd{}, l.broken
	}
	l.next.close()
	if err := l.releaseUnused(); err != nil {
		return CleanEnd{}, err
	}
	p := l.point
	if l.dirty || l.unheard || p.Offset != l.tail.End() {
		var err error
		if p, err = l.checkpoint(l.unsnapped > 0).Run(); err != nil {
			return CleanEnd{}, err
		}
	}
	return CleanEnd{Point: p, Position: l.tail.LastPos(), HeaderCRC: l.tail.LastCRC()}, nil
}

// release closes what the log has open. A recovery that failed early has no
// active segment.
func (l *Log) release() {
	open := slices.Clone(l.sealed)
	if l.active != nil {
		open = append(open, l.active)
	}
	for _, s := range open {
		s.closeIndexes()
		l.home.files.forget(s)
	}
	for _, s := range l.doomed {
		l.home.files.forget(s)
	}
}
