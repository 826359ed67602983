package vfs

import (
	"io/fs"
	"os"
	"slices"
	"sync"
)

// OS returns the machine's file system. From the first call on it holds a few
// descriptors back, for files and directories that are opened when the process
// has used up all others.
func OS() FS {
	keepSpares()
	return osFS{}
}

type osFS struct{}

func (osFS) Open(name string, mode Mode) (File, error) {
	flag := os.O_RDWR
	switch mode {
	case Read:
		flag = os.O_RDONLY
	case Create:
		flag |= os.O_CREATE
	case CreateNew:
		flag |= os.O_CREATE | os.O_EXCL
	}
	f, err := openFile(name, flag, 0o640)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Mkdir(name string) error      { return os.MkdirAll(name, 0o750) }
func (osFS) Rename(old, new string) error { return os.Rename(old, new) }
func (osFS) Remove(name string) error     { return os.Remove(name) }

func (osFS) RemoveAll(name string) error {
	return withSpares(0, func() error { return os.RemoveAll(name) })
}

func (osFS) ReadDir(name string) ([]Entry, error) {
	var des []os.DirEntry
	err := withSpares(0, func() (err error) {
		des, err = os.ReadDir(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	es := make([]Entry, 0, len(des))
	for _, de := range des {
		fi, err := de.Info()
		if os.IsNotExist(err) {
			continue // unlinked since the directory was read
		}
		if err != nil {
			return nil, err
		}
		es = append(es, entryOf(fi))
	}
	return es, nil
}

func (osFS) Stat(name string) (Entry, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return Entry{}, err
	}
	return entryOf(fi), nil
}

func entryOf(fi fs.FileInfo) Entry {
	e := Entry{Name: fi.Name(), Dir: fi.IsDir()}
	if !e.Dir {
		e.Size = fi.Size()
	}
	return e
}

func (osFS) SyncDir(name string) error {
	return withSpares(0, func() error {
		d, err := os.Open(name)
		if err != nil {
			return err
		}
		defer d.Close()
		return d.Sync()
	})
}

// An osFile is a file of the real disk. Its raw system calls go through control,
// so that a Close at the same time waits for them and no call can meet a
// descriptor that has been given to another file.
type osFile struct{ *os.File }

// SysFd returns the descriptor for sendfile. It is good until Close.
func (f osFile) SysFd() uintptr { return f.Fd() }

func (f osFile) Size() (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

// A Fallback names a system call that storage has found unusable.
type Fallback struct{ Call, Cause, Effect, Fix string }

var fallbacks struct {
	sync.Mutex
	list []Fallback
}

// Fallbacks returns the fallbacks of this process in the order they were first
// needed. Later calls return the same list, possibly extended.
func Fallbacks() []Fallback {
	fallbacks.Lock()
	defer fallbacks.Unlock()
	return slices.Clone(fallbacks.list)
}

// fallBack records, once per call, that storage works without it.
func fallBack(call, cause, effect, fix string) {
	fallbacks.Lock()
	defer fallbacks.Unlock()
	if !slices.ContainsFunc(fallbacks.list, func(f Fallback) bool { return f.Call == call }) {
		fallbacks.list = append(fallbacks.list, Fallback{call, cause, effect, fix})
	}
}

func noBirthTimes(cause string) {
	fallBack("statx", cause, "a restored backup is not recognized", "run touch DIR/restored after each restore")
}
