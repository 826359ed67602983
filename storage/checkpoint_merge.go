package storage

import (
	"path"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/statefile"
)

// Mergeable reports whether Dir.MergeCheckpoints can do all of c's fsyncs.
func (c *Checkpoint) Mergeable() bool { return c.snapshot == nil && len(c.finished) == 0 }

// MergeCheckpoints may precede the Run of checkpoints of the directory's logs. It replaces their fsyncs
// of logs, index files, leader epochs and names by two syncfs calls. It leaves failures to Run, which
// does whatever this has not made durable.
func (d *Dir) MergeCheckpoints(all []*Checkpoint) {
	var written []*Checkpoint
	var logs []*Log
	for _, c := range all {
		if c.writeUnsynced() == nil {
			written, logs = append(written, c), append(logs, c.log)
		}
	}
	ends, ok := d.FlushLogs(logs)
	if !ok {
		return
	}
	var renamed []*Checkpoint
	for i, c := range written {
		switch name := path.Join(c.log.home.path, epochsName); {
		case ends[i] < c.point.Offset:
		case c.epochs == nil:
			c.merged = true
		case c.log.home.fs.Rename(name+tempSuffix, name) == nil:
			renamed = append(renamed, c)
		}
	}
	if len(renamed) > 0 && !mem.Mutant("merged checkpoint before its names") && !d.syncVolume() {
		return
	}
	for _, c := range renamed {
		c.log.flush.epochs.Store(c.asked)
		c.merged = true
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
	return writeFile(h.fs, path.Join(h.path, epochsName+tempSuffix), Create, b, false)
}
