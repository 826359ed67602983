package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"syscall"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// hasJournal reports whether a data directory may have a journal file.
func hasJournal(fs vfs.FS, dir string) bool {
	return slices.ContainsFunc(journalNames[:], func(name string) bool {
		_, err := fs.Stat(path.Join(dir, name))
		return !notExist(err)
	})
}

// readJournal returns the live entries of a data directory, grouped by segment and
// oldest first. damage is as for journal.Read; err is the disk's.
func readJournal(fs vfs.FS, dir string) (segments [][]journal.Entry, damage, err error) {
	var files [2][]byte
	for i, name := range journalNames {
		files[i], err = readJournalFile(fs, path.Join(dir, name))
		if err != nil && !notExist(err) {
			return nil, nil, err
		}
	}
	type key struct {
		id   wire.PartitionID
		base wire.Offset
	}
	places := map[key]int{}
	entries, damage := journal.Read(files)
	for _, e := range entries {
		i, seen := places[key{e.ID, e.Base}]
		if !seen {
			i = len(segments)
			places[key{e.ID, e.Base}] = i
			segments = append(segments, nil)
		}
		segments[i] = append(segments[i], e)
	}
	return segments, damage, nil
}

func readJournalFile(fs vfs.FS, name string) ([]byte, error) {
	f, err := fs.Open(name, vfs.Read)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, min(size, maxJournalBytes/2))
	_, err = io.ReadFull(io.NewSectionReader(f, 0, size), b)
	return b, err
}

// recover replays and removes the journal of the last start, before any log is opened.
// Files that the running marker does not mention were being created or removed.
func (j *Journal) recover(keep bool) error {
	d := j.dir
	j.nextRound = d.start.Number << roundBitsPerStart
	if keep {
		j.kept = d.journaled
		return nil
	}
	if d.journaled {
		if err := j.replay(); err != nil {
			return fmt.Errorf("replay the journal: %w", err)
		}
	} else if !hasJournal(d.fs, d.path) {
		return nil
	}
	j.setState(journalStopped)
	return j.remove()
}

func (j *Journal) replay() error {
	d := j.dir
	segments, damage, err := readJournal(d.fs, d.path)
	if err != nil {
		return err
	}
	outcomes := make([]replayOutcome, len(segments))
	err = inParallel(j.workers, len(segments), func(i int) (err error) {
		outcomes[i], err = d.replayEntries(segments[i])
		return err
	})
	if err != nil {
		return err
	}
	incomplete := map[string]bool{} // by folder; "": one that is missing or unidentified
	for i, o := range outcomes {
		j.stats.Replayed += o.bytes
		incomplete[o.folder] = incomplete[o.folder] || !o.whole
		if first := segments[i][0]; !o.whole && (o.folder != "" || len(d.unfit) > 0) { // else it was deleted
			d.say("partition %v: the journal continues segment %d, which is missing, too short or damaged", first.ID, first.Base)
		}
	}
	d.say("replayed %d bytes of the journal into %d segments", j.stats.Replayed, len(segments))
	if damage != nil && !mem.Mutant("journal damage ignored") {
		j.stats.Damage = damage
		d.say("the journal is DAMAGED (%v): acknowledged records may be missing, and no replica here is trusted", damage)
	}
	for _, p := range d.found {
		lost := j.stats.Damage != nil || incomplete[p.Path] || p.Err != nil && incomplete[""]
		if !lost || p.Path == d.in(metadataName) {
			continue
		}
		h := home{fs: d.fs, path: p.Path}
		if err := d.withReserve(func() error { return h.setMarker(distrustName, true) }); err != nil {
			return err
		}
	}
	return nil
}

// unreadFolderOf looks for the segment of e in the folders whose manifest the system failed to
// read, and returns its folder or "". If the cause can be cured, it returns that error instead,
// so that the journal stays for the next start. A bad sector must not stop the other partitions.
func (d *Dir) unreadFolderOf(e journal.Entry) (string, error) {
	for _, p := range d.unfit {
		errno, unread := errors.AsType[syscall.Errno](p.Err)
		switch {
		case !unread || notExist(errno):
		case noDescriptors(errno) || errno == syscall.ENOMEM || errno == syscall.EACCES || errno == syscall.EPERM:
			return "", p.Err
		case hasSegment(d.fs, p.Path, e.ID, e.Base):
			return p.Path, nil
		}
	}
	return "", nil
}

// hasSegment reports whether a folder's segment at base begins with a batch of partition id.
func hasSegment(fs vfs.FS, folder string, id wire.PartitionID, base wire.Offset) bool {
	f, err := fs.Open(segmentName(folder, base, logSuffix), vfs.Read)
	if err != nil {
		return false
	}
	defer f.Close()
	w := newWalker(f, id, 0, base, maxRelative, wire.HeaderSize)
	defer w.close()
	_, err = w.header()
	return err == nil
}

// A replayOutcome is the result of replaying the entries of one segment.
type replayOutcome struct {
	folder string // "": the partition was not found
	bytes  int64  // written
	whole  bool   // the segment has everything up to the end of its last entry
}

// replayEntries durably writes the entries of one segment into its file. Several may run at once.
func (d *Dir) replayEntries(entries []journal.Entry) (o replayOutcome, err error) {
	if o.folder = d.paths[entries[0].ID]; o.folder == "" {
		o.folder, err = d.unreadFolderOf(entries[0])
	}
	if o.folder == "" {
		return o, err
	}
	entries, err = unfenced(d.fs, o.folder, entries)
	if err != nil || len(entries) == 0 {
		return replayOutcome{folder: o.folder, whole: true}, err
	}
	f, err := d.fs.Open(segmentName(o.folder, entries[0].Base, logSuffix), vfs.ReadWrite)
	if notExist(err) {
		return o, nil
	}
	if err != nil {
		return o, err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return o, err
	}
	n, _ := replayable(entries, size)
	if o.bytes, err = d.writeEntries(f, entries[:n]); err != nil || n < len(entries) {
		return o, err
	}
	o.whole = d.intactBefore(f, entries[n-1])
	return o, nil
}

// writeEntries durably writes entries into their file. It also writes bytes that look right:
// after a failed fsync the page cache shows what the disk lacks.
func (d *Dir) writeEntries(f vfs.File, entries []journal.Entry) (bytes int64, err error) {
	var run []byte
	for i, e := range entries {
		run = append(run, e.Data...)
		end := e.Position + int64(len(e.Data))
		if i+1 < len(entries) && entries[i+1].Position == end && len(run) < scanBytes {
			continue
		}
		err := d.withReserve(func() error {
			_, err := f.WriteAt(run, end-int64(len(run)))
			return err
		})
		if err != nil {
			return bytes, err
		}
		bytes, run = bytes+int64(len(run)), run[:0]
	}
	if mem.Mutant("journal replay not synced") {
		return bytes, nil
	}
	return bytes, syncFile(f)
}

// intactBefore reports whether the batches between the recovery point and an entry are intact.
// They were durable before it was written, but after a power cut recovery forgives zeros there.
func (d *Dir) intactBefore(f vfs.File, e journal.Entry) bool {
	p := d.points[e.ID]
	if !d.suspect || p.SegmentBase > e.Base {
		return true
	}
	if p.SegmentBase < e.Base {
		p.Position, p.Offset = 0, e.Base
	}
	w := newWalker(f, e.ID, p.Position, p.Offset, e.Position, scanBytes)
	defer w.close()
	for {
		b, err := w.batch()
		if err != nil {
			return err == io.EOF // a bad sector must not stop the other partitions
		}
		w.skip(b)
	}
}

// replayable returns how many of a segment's entries can be written to its file without
// leaving a hole, and the file's size afterwards.
func replayable(entries []journal.Entry, size int64) (n int, grown int64) {
	for ; n < len(entries) && entries[n].Position <= size; n++ {
		size = max(size, entries[n].Position+int64(len(entries[n].Data)))
	}
	return n, size
}
