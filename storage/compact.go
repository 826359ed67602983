package storage

import (
	"bytes"
	"io"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/keymap"
	"github.com/teralog/teralog/wire"
)

// A Compaction is one pass over a log. It maps the keys of as many uncompacted
// batches as fit its memory, then rewrites the segments up to there, oldest first.
// The log is valid after each swap, so a pass may be abandoned at any point.
//
// A worker calls Step until it is ready, then the log's owner calls Apply; they
// take turns until Apply is done or either fails. Then the worker calls Close.
type Compaction struct {
	log         *Log // for Apply only
	view        *View
	cuts        int64
	options     Options
	expired     int64 // tombstones first compacted by this time, in ms, have expired
	mapBytes    int
	incremental bool
	filter      *recordFilter
	stats       CompactionStats

	mapping bool       // keys are still being read
	scanner *Scanner   // nil between groups
	todo    []*segment // not yet in a group
	group   []*segment // being merged into one segment
	out     *Rewrite   // nil while the group is unchanged
	empty   wire.Batch // held back to absorb the empty batches that follow
}

// CompactionStats say what a pass has done so far.
type CompactionStats struct {
	ReadBytes      int64
	WrittenBytes   int64
	FreedBytes     int64
	RemovedRecords int64
	Advanced       bool // the pass ends beyond the previous one
}

// Stats returns the counters of the pass.
func (c *Compaction) Stats() CompactionStats { return c.stats }

// Step reads about n bytes and reports whether Apply is due. The error is ErrStale
// if the log was trimmed or truncated under the pass, and a *CorruptRange at
// damage. Only one that wraps ErrSync must fail the data directory.
func (c *Compaction) Step(n int64) (ready bool, err error) {
	for limit := c.stats.ReadBytes + n; err == nil && !ready && c.stats.ReadBytes < limit; {
		switch {
		case c.mapping:
			err = c.mapBatch()
		case c.scanner == nil:
			ready, err = c.startGroup()
		default:
			ready, err = c.filterBatch()
		}
	}
	if wire.CodeOf(err) == wire.CodeOutOfRange {
		err = ErrStale
	}
	return ready, err
}

func (c *Compaction) mapBatch() error {
	f := c.filter
	b, err := c.scanner.Next()
	if err != nil && err != io.EOF {
		return err
	}
	if f.latest == nil {
		if c.allocateKeys(b); f.seen != nil { // the filter needs the keys of the whole log
			first, _ := c.view.picture(c.view.holds(c.view.start))
			c.scanner = c.view.Scan(first.base, c.scanner.to)
			return nil
		}
	}
	c.stats.ReadBytes += int64(len(b))
	if b != nil && f.learn(b) {
		return nil
	}
	// Damage that is repaired later may hold a record whose tombstone has gone.
	if err := c.view.home.damage.within(c.view.start, f.to); err != nil {
		return err
	}
	c.stats.Advanced = f.to > f.from
	i, j := overlapping(c.view.sealed, c.view.start, f.to)
	c.mapping, c.scanner, c.todo = false, nil, c.view.sealed[i:j]
	return nil
}

// minFilterBytes is the least memory worth spending on a filter.
const minFilterBytes = 64 << 10

// allocateKeys makes the tables of a pass whose first batch is b, or nil. If the keys
// may not fit the map, a quarter of the memory filters out those that occur once.
// That takes another read of the compacted part, so that part must be the smaller.
func (c *Compaction) allocateKeys(b wire.Batch) {
	f, v, bytes, to := c.filter, c.view, c.mapBytes, c.scanner.to
	if to-f.from > wire.Offset(bytes/keymap.BytesPerKey) && bytes/4 >= minFilterBytes && v.SealedBytes(v.start, f.from) <= v.SealedBytes(f.from, to) {
		f.seen = keymap.NewFilter(bytes / 4)
		bytes -= bytes / 4
	}
	keys := int(min(to-f.from, wire.Offset(bytes/keymap.BytesPerKey)))
	if b != nil {
		keys = max(keys, b.Count()) // every pass makes progress
	}
	if c.incremental {
		f.latest = keymap.NewComparable(keys)
	} else {
		f.latest = keymap.New(keys)
	}
}

// startGroup picks the next segments to merge, or reports that none are left.
func (c *Compaction) startGroup() (done bool, err error) {
	c.closeRewrite()
	if len(c.todo) == 0 {
		return true, nil
	}
	n := mergeable(c.todo, c.options)
	if c.incremental {
		n = worthMerging(c.todo[:n], c.options)
	}
	c.group, c.todo = c.todo[:n], c.todo[n:]
	if c.incremental {
		if n == 1 && c.filter.maybeSkip(c.group[0]) {
			return false, nil
		}
		c.filter.kept = newSummarizer(c.group)
	}
	c.scanner = c.view.Scan(c.group[0].base, c.group[n-1].final.End())
	if n > 1 {
		err = c.startRewrite(c.group[0].base)
	}
	return false, err
}

// startRewrite opens the group's replacement, whose first change is at an offset.
func (c *Compaction) startRewrite(at wire.Offset) (err error) {
	if c.out != nil {
		return nil
	}
	if len(c.empty) > 0 {
		at = c.empty.BaseOffset()
	}
	if c.out, err = c.view.Rewrite(c.group[0].base, c.scanner.to); err != nil {
		return err
	}
	err = c.out.Copy(at)
	c.stats.ReadBytes += c.out.tail.Size()
	c.stats.WrittenBytes += c.out.tail.Size()
	return err
}

// filterBatch handles the group's next batch and reports whether a swap is due.
func (c *Compaction) filterBatch() (ready bool, err error) {
	b, err := c.scanner.Next()
	if err == io.EOF {
		c.scanner = nil
		if err := c.writeEmpty(); err != nil {
			return false, err
		}
		if c.out == nil {
			c.filter.kept.attach(c.group[0])
			return false, nil
		}
		return true, c.out.Finish()
	}
	if err != nil {
		return false, err
	}
	c.stats.ReadBytes += int64(len(b))
	kept, err := c.filter.apply(b)
	if err != nil {
		return false, err
	}
	mergeable := kept.Count() == 0 && b.NextOffset() <= c.filter.to
	merged := mergeable && len(c.empty) > 0 && c.empty.MergeEmpty(kept)
	if merged || !bytes.Equal(kept[:wire.HeaderSize], b[:wire.HeaderSize]) {
		if err := c.startRewrite(b.BaseOffset()); err != nil || merged {
			return false, err
		}
	}
	if err := c.writeEmpty(); err != nil {
		return false, err
	}
	if mergeable {
		c.empty = append(c.empty, kept...)
		return false, nil
	}
	return false, c.write(kept)
}

func (c *Compaction) writeEmpty() error {
	b := c.empty
	c.empty = c.empty[:0]
	return c.write(b)
}

func (c *Compaction) write(b wire.Batch) error {
	if c.out == nil || len(b) == 0 {
		return nil
	}
	c.stats.WrittenBytes += int64(len(b))
	return c.out.Append(b)
}

// Apply swaps in the segment that Step has prepared, or at the end of the pass
// saves its progress. The owner calls it. Errors are those of Log.Swap.
func (c *Compaction) Apply(now mem.Now) (done bool, err error) {
	l, f := c.log, c.filter
	if l.flush.cuts.Load() != c.cuts {
		return false, ErrStale
	}
	if c.out == nil {
		return true, l.saveCleaned(cleanedState{l.cleaned.with(cleanedPass{f.to, now.Wall}, c.expired), f.expiring})
	}
	if err := l.markSuperseded(c.view.EpochBefore(f.to), max(f.to, l.superseded.end)); err != nil {
		return false, err
	}
	before := l.sums.bytes
	if err := l.Swap(c.out); err != nil {
		return false, err
	}
	i, _ := overlapping(l.sealed, c.out.from, c.out.to)
	f.kept.attach(l.sealed[i])
	c.stats.FreedBytes += max(before-l.sums.bytes, 0)
	c.stats.RemovedRecords = f.removed
	return false, nil
}

// Close releases the files and buffers of the pass.
func (c *Compaction) Close() {
	c.view.home.compactingTo.Store(0)
	c.closeRewrite()
	f := c.filter
	f.decoder.Release()
	if f.latest != nil {
		f.latest.Close()
	}
	if f.seen != nil {
		f.seen.Close()
	}
}

func (c *Compaction) closeRewrite() {
	if c.out != nil {
		c.out.Close()
		c.out = nil
	}
}
