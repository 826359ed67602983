package storage

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A Checkpoint is what the owner saw of the log when it asked for a recovery
// point. It is run once, beside the owner's work.
type Checkpoint struct {
	log              *Log
	point            Point
	pages            []indexPage
	finished         []*segment            // sealed ones whose index files are to be synced
	snapshot         []byte                // nil: none is due
	txnIndex         producer.AbortedIndex // what the snapshot refers to
	fallbackSnapshot wire.Offset           // Point.Snapshot if the disk is full
	snapshotRequired bool                  // batches after the previous snapshot are about to be deleted
	stale            []wire.Offset         // snapshots that two newer ones have followed
	epochs           []epochStart
	asked            int64 // epochs.asked of that list
	epochsOptional   bool  // the file only has surplus old epochs
	syncNames        bool  // files were created since the last Checkpoint
	merged           bool  // MergeCheckpoints has made all but the snapshot and the sealed index files durable
}

// An indexPage is the part of an index file that exists only in memory.
type indexPage struct {
	kind    index.Kind
	name    string
	entries index.Pending
}

// Checkpoint captures what a recovery point at the log end needs, or returns nil if
// nothing changed since the last one. It is cheap. The owner calls it while no batch
// is staged, and does not truncate until the point is saved.
func (l *Log) Checkpoint(now mem.Now) *Checkpoint {
	if l.flush.again.Swap(false) {
		l.dirty, l.unsnapped = true, l.o.SnapshotBytes
	}
	if !l.dirty || l.broken != nil {
		return nil
	}
	return l.checkpoint(l.unsnapped >= l.o.SnapshotBytes)
}

// SnapshotAfter makes the next Checkpoint write a producer snapshot if recovery would otherwise replay
// so many bytes, unless the snapshot would be about as large.
func (l *Log) SnapshotAfter(bytes int64) {
	const replayPerProducer = 512 // four times its size in a snapshot
	if l.unsnapped >= max(bytes, int64(l.producers.Len())*replayPerProducer) {
		l.unsnapped = max(l.unsnapped, l.o.SnapshotBytes)
	}
}

func (l *Log) checkpoint(snapshot bool) *Checkpoint {
	c := &Checkpoint{log: l, point: Point{
		ID: l.home.id, Start: l.start, Offset: l.tail.End(), Committed: l.committed(),
		SegmentBase: l.active.base, Position: l.tail.Size(),
		GreatestTime: l.tail.MaxTime(), AppendTime: l.tail.MaxAppend(),
		Snapshot: l.replayFrom(),
	}}
	c.takePages(l)
	c.stale = l.staleSnapshots()
	for _, s := range l.sealed {
		s.short = s.short && s.finishIndexes(&s.final) != nil
		if s.loose.Load() {
			c.finished = append(c.finished, s)
		}
	}
	c.snapshotRequired = l.newestSnapshot() < max(l.firstBase(), l.View().startBase())
	if (snapshot || c.snapshotRequired) && !l.producers.Empty() {
		l.forgetAborted(min(l.durableStart, l.firstBase()))
		c.txnIndex = l.producers.AbortedIndex()
		c.fallbackSnapshot = c.point.Snapshot
		c.snapshot, c.point.Snapshot = l.producers.Encode(l.home.id, l.tail.End()), l.tail.End()
		l.unsnapped = 0
	}
	l.replayPhase.advance(replayInstalled)
	c.takeEpochs(l)
	c.syncNames, l.home.newNames = l.home.newNames, false
	l.dirty, l.unheard = false, true
	return c
}

// takeEpochs captures the leader epochs until a Checkpoint has saved them all.
// Recovery does not read the batches below a recovery point, so it could not find
// their epochs.
func (c *Checkpoint) takeEpochs(l *Log) {
	h := &l.epochs
	if h.dirty {
		h.asked++
	}
	if owed := h.asked > l.flush.epochs.Load(); owed || h.trimmed {
		c.epochs, c.asked, c.epochsOptional = h.list, h.asked, !owed
	}
	h.dirty, h.trimmed = false, false
}

// replayFrom returns the offset from which recovery must replay batches to rebuild the
// producer state: the newest snapshot's, or else the log's first. It is -1 if there is
// no such state.
func (l *Log) replayFrom() wire.Offset {
	if l.producers.Empty() {
		return -1
	}
	return max(l.newestSnapshot(), l.firstBase())
}

// newestSnapshot returns the offset of the newest producer snapshot, 0 without
// one: before the first record there was no producer.
func (l *Log) newestSnapshot() wire.Offset {
	if n := len(l.snapshots); n > 0 {
		return l.snapshots[n-1]
	}
	return 0
}

// takePages captures the index entries that exist only in memory. It creates the index
// files, because Run may come after the segment was deleted. If that fails, the
// recovery point covers no entry and recovery rebuilds the index.
func (c *Checkpoint) takePages(l *Log) {
	if l.tail.Len() == 0 || l.active.makeIndexes() != nil {
		return
	}
	for _, x := range index.Kinds {
		c.pages = append(c.pages, indexPage{x, l.active.name(x.Suffix()), l.tail.Pending()})
	}
	n := uint32(l.tail.Len())
	c.point.IndexCount, c.point.TimeCount = n, n
	c.point.IndexCRC, c.point.TimeCRC = l.tail.CRC(index.Offsets), l.tail.CRC(index.Times)
}

// Run makes everything that the point covers durable, and returns the point. Its
// Committed is the value of SetHighWatermark, or without one the point's offset. After
// an error that wraps ErrSync the data directory must fail. On a full disk the point
// covers less or, after an error, a later Checkpoint tries again.
func (c *Checkpoint) Run() (p Point, err error) {
	l := c.log
	defer func() { l.flush.again.Store(err != nil) }()
	c.removeStale()
	if c.merged && c.Mergeable() {
		return c.point, nil
	}
	pages, err := c.writePages()
	defer closeAll(pages)
	if err != nil {
		c.point.clearIndex()
	}
	if _, err := l.Flush(); err != nil {
		return Point{}, err
	}
	if err := c.syncIndexes(pages); err != nil {
		return Point{}, fmt.Errorf("recovery point of %s: %w", l.home.path, err)
	}
	// A snapshot must never describe batches that a power cut can lose, so
	// it comes after the log's fsync.
	if err := c.writeStateFiles(); err != nil {
		return Point{}, fmt.Errorf("recovery point of %s: %w", l.home.path, err)
	}
	return c.point, nil
}

// removeStale removes old producer snapshots. To free their blocks can wait for the
// disk, so the owner does not do it. One that stays is tried again next time.
func (c *Checkpoint) removeStale() {
	h := c.log.home
	for _, at := range c.stale {
		if err := h.fs.Remove(segmentName(h.path, at, snapshotSuffix)); err != nil && !notExist(err) {
			return
		}
		c.log.flush.removed.Store(int64(at) + 1)
	}
}

func (p *Point) clearIndex() {
	p.IndexCount, p.TimeCount, p.IndexCRC, p.TimeCRC = 0, 0, 0, 0
}

// writePages writes the captured entries and returns the files, to be synced
// and closed. It opens them itself: the owner may close its own.
func (c *Checkpoint) writePages() (files []vfs.File, err error) {
	for _, p := range c.pages {
		f, err := c.log.home.fs.Open(p.name, vfs.ReadWrite)
		if err != nil {
			return files, err
		}
		files = append(files, f)
		if err := p.entries.Write(f, p.kind, nil, buffers); err != nil {
			return files, err
		}
	}
	return files, nil
}

func closeAll(files []vfs.File) {
	for _, f := range files {
		f.Close()
	}
}

func (c *Checkpoint) syncIndexes(pages []vfs.File) error {
	for _, f := range pages {
		if err := syncFile(f); err != nil {
			return err
		}
	}
	for _, s := range c.finished {
		if err := s.syncIndexes(); err != nil {
			return err
		}
		s.loose.Store(false)
	}
	return nil
}

// syncIndexes makes the index files of a sealed segment durable, unless it
// was deleted meanwhile.
func (s *segment) syncIndexes() error {
	for _, x := range index.Kinds {
		f, err := s.home.fs.Open(s.name(x.Suffix()), vfs.ReadWrite)
		if notExist(err) {
			continue
		}
		if err != nil {
			return err
		}
		err = syncFile(f)
		f.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// writeStateFiles writes the epochs and the producer snapshot, if they are due. One fsync
// of the folder makes their names durable, and those of new index files.
func (c *Checkpoint) writeStateFiles() error {
	h, hasEpochs := c.log.home, c.epochs != nil
	if hasEpochs {
		err := placeEpochs(h, c.epochs)
		if hasEpochs = err == nil; err != nil && !(c.epochsOptional && isDiskFull(err)) {
			return err
		}
	}
	unsynced := c.syncNames || hasEpochs
	if c.snapshot != nil {
		switch err := h.writeSnapshot(segmentName(h.path, c.point.Offset, snapshotSuffix), c.snapshot, c.txnIndex); {
		case err == nil:
			unsynced = false
		case isDiskFull(err) && !c.snapshotRequired:
			c.point.Snapshot = c.fallbackSnapshot
		default:
			return err
		}
	}
	if unsynced {
		if err := syncDir(h.fs, h.path); err != nil {
			return err
		}
	}
	if hasEpochs {
		c.log.flush.epochs.Store(c.asked)
	}
	return nil
}

// Checkpointed tells the owner that p stands in recovery-points, durably. It does
// not call the disk. The newest two producer snapshots at or below the point stay,
// whatever else is deleted; older ones go with the next Checkpoint.
func (l *Log) Checkpointed(p Point) {
	l.point, l.durableStart, l.unheard = p, p.Start, false
	l.replayPhase.advance(replayCaptured)
	l.epochs.trim(p.Start)
	gone, _ := slices.BinarySearch(l.snapshots, wire.Offset(l.flush.removed.Swap(0)))
	l.snapshots = l.snapshots[gone:]
	if p.Snapshot == p.Offset && (len(l.snapshots) == 0 || l.snapshots[len(l.snapshots)-1] < p.Snapshot) {
		l.snapshots = append(l.snapshots, p.Snapshot)
	}
}
