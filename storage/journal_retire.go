package storage

import (
	"math"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/wire"
)

// A journal file starts small and grows each time that it has filled up.
const (
	firstJournalFileBytes = 256 << 10
	journalGrowth         = 8
)

// MaintenanceDue reports whether Maintain has work. Ask after each Commit.
func (j *Journal) MaintenanceDue() bool {
	state, spareFree := j.status()
	return state == journalWanted || state == journalStopped || state == journalOpen && !spareFree
}

func (j *Journal) status() (state journalState, spareFree bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.state, j.spareFree
}

// Maintain creates the files once Commit has missed them, or retires the one that is
// full. Commit goes on meanwhile. After a Shortage the work stays due; after any other
// error the directory has failed or is closed.
func (j *Journal) Maintain() error {
	return j.exclusively(func() error {
		switch state, spareFree := j.status(); {
		case state == journalWanted:
			return j.create()
		case state == journalStopped:
			return j.remove()
		case state == journalOpen && !spareFree:
			size := min(j.spare.size*journalGrowth, j.maxBytes)
			if size > j.spare.size && !j.affords(size) {
				size = j.spare.size
			}
			return j.freeSpare(size, false)
		}
		return nil
	})
}

// SyncShare may precede Maintain. It fsyncs a share of the full file's larger segments, so that all are done when
// the other file is half full: together they would hold up every round for as long as the disk takes to write them.
// It returns true if some are left, so that Maintain should wait for more rounds. It leaves failures to Maintain.
func (j *Journal) SyncShare() (more bool) {
	j.maintaining <- struct{}{}
	defer func() { <-j.maintaining }()
	j.mu.Lock()
	due, filled := j.state == journalOpen && !j.spareFree, j.stats.Bytes-j.swappedAt
	j.mu.Unlock()
	if !due || j.spare.size < j.maxBytes || j.dir.usable() != nil { // a small file must grow soon
		return false
	}
	return j.spare.syncShare(2 * float64(filled) / float64(j.active.size))
}

// SyncTogether may precede Maintain too, and replaces its fsyncs of many segments by one syncfs. It returns
// their number, or 0 if that failed or is not worth waiting for the directory's other dirtyBytes.
func (j *Journal) SyncTogether(dirtyBytes int64) (segments int) {
	j.maintaining <- struct{}{}
	defer func() { <-j.maintaining }()
	if state, spareFree := j.status(); state != journalOpen || spareFree || j.dir.usable() != nil {
		return 0
	}
	return j.spare.syncTogether(j.dir, dirtyBytes)
}

// SyncApart may precede Maintain likewise, and makes its fsyncs of segments on so many goroutines.
// It leaves failures to Maintain.
func (j *Journal) SyncApart(workers int) {
	j.maintaining <- struct{}{}
	defer func() { <-j.maintaining }()
	if state, spareFree := j.status(); state == journalOpen && !spareFree && j.dir.usable() == nil {
		j.spare.syncApart(workers)
	}
}

// exclusively runs work with the maintaining token. On a full disk it gives up the files.
func (j *Journal) exclusively(work func() error) error {
	j.maintaining <- struct{}{}
	defer func() { <-j.maintaining }()
	if err := j.dir.usable(); err != nil {
		return err
	}
	if j.kept {
		return errJournalKept
	}
	err := work()
	if isDiskFull(err) {
		err = j.remove()
	}
	return j.settle(err)
}

// affords reports whether two files of that size would leave most free space to records.
func (j *Journal) affords(size int64) bool {
	_, free, err := j.dir.fs.Space(j.dir.path)
	return err == nil && free/16 >= size
}

func (j *Journal) create() error {
	size := min(firstJournalFileBytes, j.maxBytes)
	if !j.affords(size) {
		return nil
	}
	j.setState(journalStopped)
	for _, f := range []*journalFile{j.active, j.spare} {
		file, err := j.dir.fs.Open(f.name, Create)
		if err != nil {
			return err
		}
		j.mu.Lock()
		*f = journalFile{name: f.name, file: file, oldest: f.oldest}
		j.mu.Unlock()
		if err := f.retire(size); err != nil {
			return err
		}
	}
	if err := syncDir(j.dir.fs, j.dir.path); err != nil {
		return err
	}
	if err := j.dir.markJournal(true); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.state, j.spareFree, j.nextRound = journalOpen, true, 1
	j.stats.Missing = false
	return nil
}

// freeSpare retires the spare file, which is not free. With wipe it also zeroes its rounds.
func (j *Journal) freeSpare(size int64, wipe bool) error {
	f := j.spare
	if err := f.retire(size); err != nil {
		return err
	}
	if wipe && !mem.Mutant("journal keeps deleted records") {
		if err := f.zero(journal.PageSize, f.touched); err != nil {
			return err
		}
		f.touched = 0
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if wipe {
		clear(f.oldest)
	}
	j.spareFree = true
	return nil
}

// eraseLog is erase for all segments.
func (j *Journal) eraseLog(id wire.PartitionID) error { return j.erase(id, math.MaxInt64) }

// erase durably removes all copies of a log's segments that begin below an offset. It
// empties whole files, so of many calls in a row only the first waits for the disk.
// Nothing may append to those segments meanwhile.
// Errors are those of Maintain. j is nil for a log outside a data directory.
func (j *Journal) erase(id wire.PartitionID, below wire.Offset) error {
	if j != nil && j.kept && id.Topic != wire.MetadataTopic {
		return errJournalKept
	}
	if j == nil || !j.holds(id, below) || mem.Mutant("journal replayed over a changed log") {
		return nil
	}
	return j.exclusively(func() error {
		for j.holds(id, below) {
			if state, _ := j.status(); state != journalOpen {
				return j.remove()
			}
			wipe := j.claimSpare(id, below)
			if err := j.freeSpare(j.spare.size, wipe); err != nil {
				return err
			}
		}
		return nil
	})
}

func (j *Journal) holds(id wire.PartitionID, below wire.Offset) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.active.holds(id, below) || j.spare.holds(id, below)
}

// claimSpare makes the next file that erase must retire the spare one, keeps rounds out
// of it, and reports whether it holds such copies. The older file always goes first.
func (j *Journal) claimSpare(id wire.PartitionID, below wire.Offset) (holds bool) {
	j.writing <- struct{}{}
	defer func() { <-j.writing }()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.spareFree && !j.spare.holds(id, below) {
		j.swapFiles()
	}
	j.spareFree = false
	return j.spare.holds(id, below)
}

// remove syncs all journaled segments and durably removes the files.
func (j *Journal) remove() error {
	if state, _ := j.status(); state == journalAbsent || state == journalWanted {
		return nil
	}
	j.writing <- struct{}{}
	j.setState(journalStopped)
	<-j.writing
	for _, f := range []*journalFile{j.spare, j.active} {
		if err := f.syncSegments(); err != nil {
			return err
		}
	}
	j.closeFiles()
	if err := j.dir.markJournal(false); err != nil {
		return err
	}
	if err := removeSynced(j.dir.fs, j.dir.path, journalNames[:]...); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	clear(j.active.oldest)
	clear(j.spare.oldest)
	j.state = journalAbsent
	if j.stats.Missing {
		j.state = journalWanted
	}
	return nil
}

// closeFiles does not wait for the tokens, whose holders may hang in the disk. Their
// next call fails. Closing twice is harmless.
func (j *Journal) closeFiles() {
	j.mu.Lock()
	files := []File{j.active.file, j.spare.file}
	j.mu.Unlock()
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}
