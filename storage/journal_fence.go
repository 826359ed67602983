package storage

import (
	"fmt"
	"math"
	"path"
	"strconv"
	"strings"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A fence is an empty file in a partition's folder, whose name has a round number. A replay
// skips the partition's entries in earlier rounds. So a log can change its segments after
// fsyncs of its own, whatever else the journal holds. A wipe removes the bytes later.
//
// The number means nothing to the journal of another directory, so recovery removes each
// fence that this journal has not set.
const fencePrefix = "journal-from-"

// roundBitsPerStart puts a start's rounds above all earlier ones. So an old fence is harmless
// even if a power cut undoes its removal.
const roundBitsPerStart = 40

const allSegments wire.Offset = math.MaxInt64

func fenceName(round uint64) string { return fmt.Sprintf("%s%020d", fencePrefix, round) }

func parseFence(name string) (round uint64, ok bool) {
	digits, ok := strings.CutPrefix(name, fencePrefix)
	round, err := strconv.ParseUint(digits, 10, 64)
	return round, ok && err == nil
}

// unfenced returns those of a segment's entries that the fence in its folder lets pass.
func unfenced(fs vfs.FS, folder string, entries []journal.Entry) ([]journal.Entry, error) {
	files, err := fs.ReadDir(folder)
	for _, f := range files {
		if fence, ok := parseFence(f.Name); ok && !mem.Mutant("journal replayed over a fence") {
			for len(entries) > 0 && entries[0].Round < fence {
				entries = entries[1:]
			}
		}
	}
	return entries, err
}

// release precedes a cut, replacement or removal of the log's segments that begin below an
// offset. Later appends to them need another call.
func (h *home) release(below wire.Offset) error {
	return h.files.journal.release(h.id, h.path, below)
}

// release durably keeps a replay from writing into those segments of a log's folder that begin
// below an offset. Errors are those of Maintain. j is nil for a log outside a data directory.
func (j *Journal) release(id wire.PartitionID, folder string, below wire.Offset) error {
	if j == nil {
		return nil
	}
	if err := j.replayed(id); err != nil || mem.Mutant("journal replayed over a changed log") {
		return err
	}
	round, unsynced, needed := j.planFence(id, below)
	if !needed {
		return nil
	}
	if j.dir.Level() < feature.JournalFences || mem.Mutant("edit waits for the whole journal") {
		return j.erase(id, below)
	}
	if err := j.dir.usable(); err != nil {
		return err
	}
	err := j.syncCopied(unsynced)
	if err == nil {
		err = j.setFence(id, folder, round)
	}
	if isDiskFull(err) {
		return j.erase(id, below)
	}
	return j.settle(err)
}

// replayed returns an error if the log may not be used, because the last start's journal was kept.
func (j *Journal) replayed(id wire.PartitionID) error {
	if j.kept && id.Topic != wire.MetadataTopic {
		return errJournalKept
	}
	return nil
}

// planFence has the copies of a log's segments below an offset wiped. It returns the round
// of a fence behind them, and the segments that must be synced before that is set.
func (j *Journal) planFence(id wire.PartitionID, below wire.Offset) (round uint64, unsynced []copiedSegment, needed bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.markReleased(id, below)
	for _, f := range j.files() {
		if c := f.logs[id]; c != nil {
			needed = needed || c.holds(below, j.fences[id])
			unsynced = c.appendUnsynced(unsynced)
		}
	}
	return j.nextRound, unsynced, needed
}

// markReleased reports whether a file holds such copies. It needs mu.
func (j *Journal) markReleased(id wire.PartitionID, below wire.Offset) (holds bool) {
	for _, f := range j.files() {
		if c := f.logs[id]; c != nil && c.holds(below, 0) {
			c.released, f.released, holds = true, true, true
		}
	}
	return holds
}

// files returns both files, the older one first. It needs mu.
func (j *Journal) files() [2]*journalFile { return [...]*journalFile{j.spare, j.active} }

// setFence may run beside itself for one log, as for a swap and an unlink. The higher fence stays.
func (j *Journal) setFence(id wire.PartitionID, folder string, round uint64) error {
	fs := j.dir.fs
	f, err := fs.Open(path.Join(folder, fenceName(round)), vfs.Create)
	if err == nil {
		f.Close()
		err = syncDir(fs, folder)
	}
	if notExist(err) { // the partition was deleted
		return nil
	}
	if err != nil {
		return err
	}
	j.mu.Lock()
	previous := j.fences[id]
	j.fences[id] = max(previous, round)
	j.mu.Unlock()
	if previous != 0 && previous != round {
		fs.Remove(path.Join(folder, fenceName(min(previous, round)))) // it is harmless, and recovery tries again
	}
	return nil
}

// fence returns the round of the log's fence, or 0.
func (j *Journal) fence(id wire.PartitionID) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.fences[id]
}

// leave precedes the move of a log's folder to where no replay looks. It syncs the segments,
// which Maintain would not find afterwards.
func (j *Journal) leave(id wire.PartitionID) error {
	if err := j.replayed(id); err != nil {
		return err
	}
	j.forgetFence(id)
	_, unsynced, needed := j.planFence(id, allSegments)
	if needed && j.dir.Level() < feature.JournalFences { // an older build would report the missing folder
		return j.erase(id, allSegments)
	}
	return j.settle(j.syncCopied(unsynced))
}

// enter precedes the use of a new folder for a log, of whose predecessor there may be copies.
func (j *Journal) enter(id wire.PartitionID, folder string) error {
	j.forgetFence(id)
	return j.release(id, folder, allSegments)
}

func (j *Journal) forgetFence(id wire.PartitionID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.fences, id)
}

// holdsReleased reports whether a wipe has yet to remove bytes of a log that matches.
func (j *Journal) holdsReleased(matches func(wire.PartitionID) bool) bool {
	if j == nil {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, f := range j.files() {
		if !f.released {
			continue
		}
		for id, c := range f.logs {
			if c.released && matches(id) {
				return true
			}
		}
	}
	return false
}

// removeForeignFences is a step of recovery.
func (r *recovery) removeForeignFences() error {
	h := r.log.home
	for _, round := range r.fences {
		if round == r.in.Fence || mem.Mutant("fence outlives its journal") {
			continue
		}
		r.names = true
		if err := h.fs.Remove(path.Join(h.path, fenceName(round))); err != nil {
			return err
		}
	}
	return nil
}
