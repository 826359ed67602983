package faultfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/teralog/teralog/storage/vfs"
)

// A Disk injects faults into the real file system. It is safe for concurrent use.
type Disk struct {
	mu      sync.Mutex // a leaf
	journal *journal

	stall    sync.RWMutex           // locked while the disk is slow: no fsync begins
	hang     sync.RWMutex           // likewise, and no write either
	failNext atomic.Pointer[string] // the next fsync of a file whose name holds this fails; nil: none
	space    space
}

// Open returns a Disk for folder, with its journal in the file name. It first removes
// what the previous process lost to a failed fsync and, with power, to a power cut.
func Open(folder, name string, power bool, rnd *rand.Rand) (*Disk, error) {
	l, err := openJournal(name)
	if err != nil {
		return nil, err
	}
	if err := l.lose(power, rnd); err != nil {
		return nil, err
	}
	return &Disk{journal: l, space: space{folder: folder, mark: name + FullSuffix}}, l.begin(name)
}

// FS returns the real file system as seen through d.
func (d *Disk) FS() vfs.FS { return fileSystem{vfs.OS(), d} }

// Command injects or ends a fault:
//
//	full BYTES seen|hidden  the folder may hold so much; hidden: and the file system will not tell
//	room                    there is enough again
//	stall, go               no fsync begins in between
//	hang, resume            no write or fsync begins in between
//	fail PART               the next fsync of a file fails whose name holds PART
func (d *Disk) Command(command string) error {
	word, rest, _ := strings.Cut(command, " ")
	switch word {
	case "full":
		if err := d.space.parse(rest); err != nil {
			return err
		}
	case "room":
		d.space.free()
	case "stall":
		d.stall.Lock()
	case "go":
		d.stall.Unlock()
	case "hang":
		d.hang.Lock()
	case "resume":
		d.hang.Unlock()
	case "fail":
		d.failNext.Store(&rest)
	default:
		return fmt.Errorf("unknown disk command %q", command)
	}
	return nil
}

// note notes something about a file, unless the name belongs to another one by
// now.
func (d *Disk) note(f *faultFile, n line) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n.Name = f.Name(); f.fileState != nil && d.journal.files[n.Name] == f.fileState {
		d.journal.note(n)
	}
}

// noteName notes something about a name.
func (d *Disk) noteName(do step, name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.note(line{Do: do, Name: name})
}

// fails reports whether this fsync is to fail.
func (d *Disk) fails(name string) bool {
	part := d.failNext.Load()
	return part != nil && strings.Contains(name, *part) && d.failNext.CompareAndSwap(part, nil)
}

// overwrite notes what bytes to be overwritten are, if they are durable.
func (d *Disk) overwrite(f *faultFile, off int64, n int) error {
	d.mu.Lock()
	durable := f.fileState != nil && off < f.fileState.synced
	d.mu.Unlock()
	if !durable || n == 0 {
		return nil
	}
	old := make([]byte, n)
	n, err := f.File.ReadAt(old, off)
	if err != nil && err != io.EOF {
		return err
	}
	d.note(f, line{Do: overwritten, Was: []patch{{off, old[:n]}}})
	return nil
}

// A fileSystem records and fails operations as its Disk says.
type fileSystem struct {
	vfs.FS
	d *Disk
}

func (v fileSystem) Open(name string, mode vfs.Mode) (vfs.File, error) {
	fresh := mode == vfs.CreateNew
	if mode == vfs.Create {
		_, err := v.Stat(name)
		fresh = err != nil
	}
	if fresh {
		if err := v.d.space.inode(name); err != nil {
			return nil, err
		}
	}
	file, err := v.FS.Open(name, mode)
	if err != nil {
		return nil, err
	}
	size, err := file.Size()
	if err != nil {
		return nil, err
	}
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	l := v.d.journal
	switch {
	case fresh:
		delete(l.files, name) // of one that was removed, and is open still
		l.note(line{Do: created, Name: name})
	case mode != vfs.Read && l.files[name] == nil:
		l.note(line{Do: synced, Name: name, N: size})
	}
	return &faultFile{file, v.d, l.files[name]}, nil
}

func (v fileSystem) Mkdir(name string) error {
	if err := v.d.space.inode(name); err != nil {
		return err
	}
	return v.FS.Mkdir(name)
}

// Rename carries over only the unsynced length of the file.
func (v fileSystem) Rename(old, new string) error {
	e, err := v.Stat(old)
	if err != nil {
		return err
	}
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	l := v.d.journal
	f := l.files[old]
	l.note(line{Do: removed, Name: old})
	l.note(line{Do: removed, Name: new})
	if err := v.d.space.freeing(new, func() error { return v.FS.Rename(old, new) }); err != nil {
		return err
	}
	if f != nil && f.synced < e.Size {
		l.note(line{Do: synced, Name: new, N: f.synced})
	}
	return nil
}

func (v fileSystem) Remove(name string) error {
	v.d.noteName(removed, name)
	return v.d.space.freeing(name, func() error { return v.FS.Remove(name) })
}

func (v fileSystem) RemoveAll(name string) error {
	v.d.noteName(removed, name)
	return v.d.space.freeing(name, func() error { return v.FS.RemoveAll(name) })
}

// awaitWritable waits for as long as the disk hangs.
func (d *Disk) awaitWritable() {
	d.hang.RLock()
	defer d.hang.RUnlock()
}

// awaitDisk waits for as long as the disk stalls.
func (d *Disk) awaitDisk() {
	d.awaitWritable()
	d.stall.RLock()
	defer d.stall.RUnlock()
}

func (v fileSystem) SyncDir(name string) error {
	v.d.awaitDisk()
	if err := v.FS.SyncDir(name); err != nil {
		return err
	}
	v.d.noteName(dirSynced, name)
	return nil
}

// Volume is unsupported, because the journal would not see what syncfs makes durable.
func (fileSystem) Volume(string) (vfs.Volume, error) { return nil, errors.ErrUnsupported }

func (v fileSystem) Space(name string) (total, free int64, err error) {
	total, free, err = v.FS.Space(name)
	return total, v.d.space.reported(free), err
}

// A faultFile is an open file of a Disk.
type faultFile struct {
	vfs.File
	d         *Disk
	fileState *fileState // as it was when the file was opened; nil: it was durable
}

// SysFd keeps sendfile at work.
func (f *faultFile) SysFd() uintptr { return sysFd(f.File) }

func sysFd(f vfs.File) uintptr { return f.(interface{ SysFd() uintptr }).SysFd() }

func (f *faultFile) WriteAt(p []byte, off int64) (int, error) {
	return f.WriteParts([][]byte{p}, off)
}

func (f *faultFile) WriteParts(parts [][]byte, off int64) (int, error) {
	f.d.awaitWritable()
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	if err := f.d.overwrite(f, off, size); err != nil {
		return 0, err
	}
	return f.d.space.write(f.File, parts, size, off)
}

func (f *faultFile) Truncate(n int64) error {
	f.d.note(f, line{Do: truncated, N: n})
	return f.d.space.shorten(f.File, n)
}

func (f *faultFile) Allocate(off, n int64) error { return f.d.space.allocate(f.File, off, n) }

// Sync makes durable what the file is at this moment. What is written meanwhile
// may be or not; the journal counts it as not.
func (f *faultFile) Sync() error {
	f.d.awaitDisk()
	size, err := f.Size()
	if err != nil {
		return err
	}
	if f.d.fails(f.Name()) {
		f.d.note(f, line{Do: failed})
		return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: syscall.EIO}
	}
	if err := f.File.Sync(); err != nil {
		return err
	}
	f.d.note(f, line{Do: synced, N: size})
	return nil
}
