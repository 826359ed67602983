package faultfs

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
)

// A journal knows which bytes of a broker's files a power cut would leave. It is
// a file itself, written before the disk is and read again by the next process,
// so that kill -9 at any moment can be made a power cut afterwards.
//
// It is content to know less than all: names that were moved or removed, and
// lengths that were cut, count as durable at once. That is what a disk may do,
// too, and the crash tests of storage do the rest.
type journal struct {
	file  *os.File
	name  string
	added int                   // lines since begin
	files map[string]*fileState // of files that may not be as durable as they look
}

// A fileState is what a power cut would leave of one file.
type fileState struct {
	synced      int64   // its length
	unnamed     bool    // not even its name: its directory was not synced since it was made
	failed      bool    // an fsync failed, so that nothing written since the last good one ever is durable
	overwritten []patch // what was overwritten below synced since the last good fsync, oldest first
}

// A patch is bytes as they were.
type patch struct {
	Off int64
	Old []byte
}

// A line is one entry of the journal.
type line struct {
	Do   step
	Name string
	N    int64   `json:",omitempty"` // of synced and cut: the length
	Was  []patch `json:",omitempty"` // of covered
}

type step string

const (
	synced      step = "synced"  // an fsync; or a file was opened that has no entry yet
	overwritten step = "covered" // durable bytes are about to be overwritten
	created     step = "made"    // a file was made
	dirSynced   step = "named"   // its directory was synced
	truncated   step = "cut"     // a file is about to become shorter
	removed     step = "gone"    // a file or a folder is about to be moved or removed
	failed      step = "failed"  // an fsync failed
)

// openJournal reads the journal that an earlier process left, if one did.
func openJournal(name string) (*journal, error) {
	l := &journal{files: map[string]*fileState{}}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	in := bufio.NewReader(f)
	for {
		text, err := in.ReadBytes('\n')
		if err == io.EOF { // what follows the last line is of a step that was not taken
			break
		}
		var next line
		if err == nil {
			err = json.Unmarshal(text, &next)
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("journal %s: %w", name, err), f.Close())
		}
		l.apply(next)
	}
	return l, f.Close()
}

// begin replaces the journal file by the current state.
func (l *journal) begin(name string) (err error) {
	l.name, l.added = name, 0
	if l.file, err = os.Create(name + ".new"); err != nil {
		return err
	}
	out := bufio.NewWriter(l.file)
	write := func(next line) { out.Write(next.text()) }
	for name, f := range l.files {
		if f.unnamed {
			write(line{Do: created, Name: name})
		}
		write(line{Do: synced, Name: name, N: f.synced})
		if len(f.overwritten) > 0 {
			write(line{Do: overwritten, Name: name, Was: f.overwritten})
		}
		if f.failed {
			write(line{Do: failed, Name: name})
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

func (n line) text() []byte {
	b, err := json.Marshal(n)
	if err != nil {
		panic(fmt.Sprintf("BUG: %+v: %v", n, err))
	}
	return append(b, '\n')
}

// maxAdded bounds what the next process has to replay before its broker starts.
const maxAdded = 2000

// note takes a step. Without its journal a run proves nothing, so it ends.
func (l *journal) note(n line) {
	_, err := l.file.Write(n.text())
	l.apply(n)
	if l.added++; err == nil && l.added > maxAdded+len(l.files) {
		err = errors.Join(l.file.Close(), l.begin(l.name))
	}
	if err != nil {
		panic(fmt.Sprintf("the journal of the disk cannot be written: %v", err))
	}
}

func (l *journal) apply(n line) {
	f := l.files[n.Name]
	if f == nil && (n.Do == synced || n.Do == created) {
		f = &fileState{}
		l.files[n.Name] = f
	}
	switch {
	case n.Do == dirSynced:
		for name, f := range l.files {
			if path.Dir(name) == n.Name {
				f.unnamed = false
			}
		}
	case n.Do == removed:
		delete(l.files, n.Name)
		maps.DeleteFunc(l.files, func(name string, _ *fileState) bool { return strings.HasPrefix(name, n.Name+"/") })
	case f == nil: // all of it is durable, for all that is known
	case n.Do == created:
		*f = fileState{unnamed: true}
	case n.Do == truncated:
		f.synced = min(f.synced, n.N)
	case f.failed:
	case n.Do == synced:
		// Of two at once the one that began first, with less, may end last.
		f.synced, f.overwritten = max(f.synced, n.N), nil
	case n.Do == overwritten:
		f.overwritten = append(f.overwritten, n.Was...)
	case n.Do == failed:
		f.failed = true
	}
}

// lose makes files what a power cut may have left of them; without power only
// those whose fsync failed, as a page cache forgets its clean pages. What is
// left is durable.
func (l *journal) lose(power bool, rnd *rand.Rand) error {
	namesToo := rnd.IntN(2) == 0
	for _, name := range slices.Sorted(maps.Keys(l.files)) {
		f := l.files[name]
		if !power && !f.failed {
			continue
		}
		err := f.loseUnsynced(name, power && namesToo, rnd)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		delete(l.files, name)
	}
	return nil
}

// loseUnsynced applies a power cut to one file. Any overwritten bytes may return. Of
// the unsynced tail, nothing, a prefix, or a prefix followed by zeros remains.
func (f *fileState) loseUnsynced(name string, nameToo bool, rnd *rand.Rand) (err error) {
	if f.unnamed && nameToo {
		return os.Remove(name)
	}
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	st, err := file.Stat()
	if err != nil {
		return err
	}
	for _, p := range slices.Backward(f.overwritten) {
		old := p.Old[:max(0, min(int64(len(p.Old)), f.synced-p.Off))]
		if rnd.IntN(2) == 0 {
			continue
		}
		if _, err := file.WriteAt(old, p.Off); err != nil {
			return err
		}
	}
	size := st.Size()
	if size <= f.synced {
		return nil
	}
	keep := f.synced
	how := rnd.IntN(3)
	if how > 0 {
		keep += rnd.Int64N(size - keep + 1)
	}
	if err := file.Truncate(keep); err != nil || how < 2 {
		return err
	}
	return file.Truncate(size)
}
