package storage

import (
	"math"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A journal file starts small and grows each time that it has filled up.
const (
	firstJournalFileBytes = 256 << 10
	journalGrowth         = 8
)

// A syncfs also waits for all other writes to the file system. It must replace many
// fsyncs, and add little to write for each.
const (
	minSegmentsForSyncfs  = 32
	maxDirtyBytesPerFsync = maxJournalEntry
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
// full or that StartWipe has chosen. Commit goes on meanwhile. After a Shortage the work
// stays due; after any other error the directory has failed or is closed.
func (j *Journal) Maintain() error {
	return j.exclusively(func() error {
		switch state, spareFree := j.status(); {
		case state == journalWanted:
			return j.create()
		case state == journalStopped:
			return j.remove()
		case state == journalOpen && !spareFree:
			return j.retire(j.nextSize())
		}
		return nil
	})
}

// nextSize returns the size that the spare file is to have after its retirement.
func (j *Journal) nextSize() int64 {
	size := min(j.spare.size*journalGrowth, j.maxBytes)
	if !j.spare.filled || size > j.spare.size && !j.affords(size) {
		return j.spare.size
	}
	return size
}

// WipeDue reports whether the files hold bytes that their logs no longer have. Calling
// StartWipe and Maintain twice removes them.
func (j *Journal) WipeDue() bool { return j.Stats().WipeDue }

// StartWipe keeps rounds out of the older file that needs a wipe, so that Maintain retires it.
// If a file awaits that already, it goes first.
func (j *Journal) StartWipe() {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.state != journalOpen || !j.spareFree:
	case j.spare.released:
		j.spareFree = false
	case j.active.released:
		j.swapFiles()
	}
}

// WriteShare may precede Maintain. It has the disk write a share of what the full file's retirement takes, so that
// all is written when the other file is half full: at once it would hold up every round. It returns true if some is
// left and the other file has that space, so that Maintain should wait for more rounds. It syncs nothing.
func (j *Journal) WriteShare() (more bool) {
	j.maintaining <- struct{}{}
	defer func() { <-j.maintaining }()
	share := j.shareDue()
	if share >= 1 || j.dir.usable() != nil {
		return false
	}
	grows := j.growShare(share)
	return (j.writeSegmentsShare(share) || grows) && j.shareDue() < 1
}

// growShare writes zeros behind the spare file, and reports whether more are to follow. Maintain repeats
// what fails. The rounds must have ended, or this could take the error of one.
func (j *Journal) growShare(share float64) (more bool) {
	f := j.spare
	growth := j.nextSize() - f.size
	if growth < minGentleTotal {
		return false
	}
	j.awaitRounds(f.endRound)
	due := f.size + int64(share*float64(growth))/journal.PageSize*journal.PageSize
	if f.writeZeros(f.zeroed, due) != nil {
		return false
	}
	f.zeroed = max(f.zeroed, due)
	return true
}

// writeSegmentsShare writes back the spare file's larger segments, and reports whether more is to follow.
func (j *Journal) writeSegmentsShare(share float64) (more bool) {
	f := j.spare
	large := slices.DeleteFunc(unwritten(j.unsynced(f)), func(x extent) bool { return x.To-x.From < minGentleBytes })
	left := extentBytes(large)
	if left < minGentleTotal {
		return false
	}
	due := firstBytes(large, int64(share*float64(f.paced+left))-f.paced)
	if bytes := extentBytes(due); writeGently(due, j.nearlyFull) {
		f.paced += bytes
	}
	return true
}

// shareDue returns how much of the spare file's retirement should be done by now. It is 1 if there is none to pace.
func (j *Journal) shareDue() float64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.state != journalOpen || j.spareFree {
		return 1
	}
	return 2 * float64(j.active.used) / float64(j.active.size)
}

// nearlyFull reports whether over five eighths of the active file are used before the spare one is retired.
// Pacing must then end, or the journal would run full.
func (j *Journal) nearlyFull() bool { return j.shareDue() > 1.25 }

// firstBytes shortens extents to about n bytes.
func firstBytes(extents []extent, n int64) []extent {
	for i, x := range extents {
		if n <= 0 {
			return extents[:i]
		}
		extents[i].To = min(x.To, x.From+max(n, minGentleBytes))
		n -= x.To - x.From
	}
	return extents
}

// SyncTogether may precede Maintain too, and replaces its fsyncs of many segments by one syncfs. It returns
// their number, or 0 if that failed or is not worth waiting for the directory's other dirtyBytes.
func (j *Journal) SyncTogether(dirtyBytes int64) (segments int) {
	j.maintaining <- struct{}{}
	defer func() { <-j.maintaining }()
	if state, spareFree := j.status(); state != journalOpen || spareFree || j.dir.usable() != nil {
		return 0
	}
	due := j.unsynced(j.spare)
	if len(due) < minSegmentsForSyncfs || !j.dir.WorthSyncfs(len(due), dirtyBytes) || !j.syncTogether(due) {
		return 0
	}
	return len(due)
}

// unsynced returns the segments that need f.
func (j *Journal) unsynced(f *journalFile) (segments []copiedSegment) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range f.order {
		segments = c.appendUnsynced(segments)
	}
	return segments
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
		for lane := range f.handles {
			file, err := j.dir.fs.Open(f.name, vfs.Create)
			if err != nil {
				return err
			}
			j.mu.Lock()
			f.handles[lane] = file
			j.mu.Unlock()
		}
		f.size, f.zeroed, f.touched, f.endRound = 0, 0, 0, j.nextRound
		if err := f.reset(size); err != nil {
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
	j.state, j.spareFree, j.unfinished = journalOpen, true, nil
	j.stats.Missing = false
	return nil
}

// retire frees the spare file, and extends it to size bytes. It zeroes the rounds if some hold released bytes.
func (j *Journal) retire(size int64) error {
	f := j.spare
	j.awaitRounds(f.endRound)
	if err := j.syncCopied(j.unsynced(f)); err != nil {
		return err
	}
	if err := f.reset(size); err != nil {
		return err
	}
	j.mu.Lock()
	wipe := f.released
	j.mu.Unlock()
	if wipe && !mem.Mutant("journal keeps deleted records") {
		if err := f.zero(journal.PageSize, f.touched); err != nil {
			return err
		}
		f.touched = 0
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range f.order {
		for i := range c.segments {
			c.segments[i].live = copiedSegment{}
		}
		c.inOrder = false
	}
	f.order = nil
	if wipe {
		f.forgetLogs()
		j.stats.Wipes++
	}
	j.spareFree = true
	return nil
}

// erase is release for a directory that cannot have a fence. It waits for a wipe, and so for all
// journaled segments. Of many calls in a row only the first waits.
func (j *Journal) erase(id wire.PartitionID, below wire.Offset) error {
	holds := func() bool {
		j.mu.Lock()
		defer j.mu.Unlock()
		return j.markReleased(id, below)
	}
	return j.exclusively(func() error {
		for holds() {
			j.StartWipe()
			if state, _ := j.status(); state != journalOpen {
				return j.remove()
			}
			if err := j.retire(j.spare.size); err != nil {
				return err
			}
		}
		return nil
	})
}

// remove syncs all journaled segments and durably removes the files.
func (j *Journal) remove() error {
	if state, _ := j.status(); state == journalAbsent || state == journalWanted {
		return nil
	}
	j.setState(journalStopped)
	j.awaitRounds(math.MaxUint64)
	if err := j.syncCopied(append(j.unsynced(j.spare), j.unsynced(j.active)...)); err != nil {
		return err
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
	j.active.forgetLogs()
	j.spare.forgetLogs()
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
	files := slices.Concat(j.active.handles[:], j.spare.handles[:])
	j.mu.Unlock()
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}
