package storage

import (
	"iter"
	"path"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
)

// Mergeable reports whether Dir.MergeCheckpoints can do all of c's fsyncs.
func (c *Checkpoint) Mergeable() bool { return c.snapshot == nil && len(c.finished) == 0 }

// MergeCheckpoints may precede the Run of checkpoints of the directory's logs. It replaces their fsyncs
// of logs, index files, leader epochs and names by two syncfs calls. It leaves failures to Run, which
// does whatever this has not made durable.
//
// It ranges over held several times, and never during a syncfs. Each time, held must yield those of the
// checkpoints that are still wanted, and keep a log from edits while its checkpoint is yielded.
func (d *Dir) MergeCheckpoints(held iter.Seq[*Checkpoint]) {
	var logs []*Log
	flushes := map[*Checkpoint]mergedFlush{}
	for c := range held {
		if c.writeUnsynced() == nil {
			logs, flushes[c] = append(logs, c.log), c.log.beginMergedFlush()
		}
	}
	if d.mayMerge() {
		writeLogsGently(logs)
	}
	if !d.syncVolume() {
		return
	}
	renamed := map[*Checkpoint]bool{}
	for c := range held {
		flush, written := flushes[c]
		switch name := path.Join(c.log.home.path, epochsName); {
		case !written || c.log.endMergedFlush(flush) < c.point.Offset:
		case c.epochs == nil:
			c.merged = true
		case c.log.home.fs.Rename(name+tempSuffix, name) == nil:
			renamed[c] = true
		}
	}
	if len(renamed) == 0 || !mem.Mutant("merged checkpoint before its names") && !d.syncVolume() {
		return
	}
	for c := range held {
		if renamed[c] {
			c.log.flush.epochs.Store(c.asked)
			c.merged = true
		}
	}
}

// writeUnsynced writes the index entries, and the leader epochs under their temporary name.
func (c *Checkpoint) writeUnsynced() error {
	pages, err := c.writePages()
	closeAll(pages)
	if err != nil || c.epochs == nil {
		return err
	}
	h := c.log.home
	b, err := encodeState(statefile.EpochsFile, epochsName, encodeEpochs(h.id, c.epochs))
	if err != nil {
		return err
	}
	return writeFile(h.fs, path.Join(h.path, epochsName+tempSuffix), vfs.Create, b, false)
}
