package storage

import (
	"io"
	"path"
	"slices"

	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
)

// inspectRoot is inspect for the path that the user gave, which may lie inside a data
// directory: a partition's folder is three levels down.
func (d *inspector) inspectRoot(name string) error {
	for dir, up := name, 0; up < 4; up++ {
		dir = path.Join(dir, "..")
		if err := d.loadJournal(dir); err != nil {
			return err
		}
	}
	return d.inspect(name)
}

// loadJournal reads the journal of dir, if that is a data directory with one in use.
func (d *inspector) loadJournal(dir string) error {
	// A running broker changes the files during the read. Only damage repeats itself.
	previous := ""
	for range 8 {
		body, _ := readState(statefile.RunningFile, d.fs, path.Join(dir, runningName))
		if running, err := statefile.DecodeRunning(body); err != nil || !running.Journal {
			return nil
		}
		segments, damage, err := readJournal(d.fs, dir)
		d.journaled = segments
		if err != nil || damage == nil {
			return err
		}
		if damage.Error() == previous {
			d.damage(path.Join(dir, "journal-*"), 0, previous)
			break
		}
		previous = damage.Error()
	}
	return nil
}

// replayed returns a segment's file and size as the next start will leave them.
func (d *inspector) replayed(f vfs.File, name string, size int64) (vfs.File, int64) {
	if len(d.journaled) == 0 {
		return f, size
	}
	base, named := parseName(vfs.Entry{Name: path.Base(name)}, logSuffix)
	m, err := readManifest(d.fs, path.Dir(name))
	i := slices.IndexFunc(d.journaled, func(es []journal.Entry) bool { return es[0].ID == m.ID && es[0].Base == base })
	if !named || err != nil || i < 0 {
		return f, size
	}
	entries, err := unfenced(d.fs, path.Dir(name), d.journaled[i])
	if err != nil {
		return f, size
	}
	n, size := replayable(entries, size)
	isEmpty := func(e journal.Entry) bool { return len(e.Data) == 0 } // which may lie below the end of an overlapping round's
	return replayedFile{f, slices.DeleteFunc(slices.Clone(entries[:n]), isEmpty)}, size
}

// A replayedFile reads as if its entries, which ascend, had been written to it.
type replayedFile struct {
	vfs.File
	entries []journal.Entry
}

func (f replayedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if err != nil && err != io.EOF {
		return n, err
	}
	first, _ := slices.BinarySearchFunc(f.entries, off, func(e journal.Entry, off int64) int {
		return int(e.Position + int64(len(e.Data)) - off)
	})
	for _, e := range f.entries[first:] {
		at := max(e.Position-off, 0)
		if at >= int64(len(p)) {
			break
		}
		skip := min(max(off-e.Position, 0), int64(len(e.Data)))
		n = max(n, int(at)+copy(p[at:], e.Data[skip:]))
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}
