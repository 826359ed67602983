package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"strings"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// ErrSync says that an fsync failed. What it was to make durable may be on the
// disk or not, no later fsync can tell, and the data directory must fail.
var ErrSync = errors.New("fsync failed")

// ErrNewer says that a file was written by a newer version of this program.
var ErrNewer = statefile.ErrNewer

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// tempSuffix marks files that the next start removes.
const tempSuffix = ".tmp"

// writeState is ReplaceFile with a header before the body.
func writeState(k statefile.Format, fs vfs.FS, name string, body []byte) error {
	b, err := encodeState(k, name, body)
	if err != nil {
		return err
	}
	return ReplaceFile(fs, name, b)
}

// encodeState returns the content of the file name, unless that would be too long to read.
func encodeState(k statefile.Format, name string, body []byte) ([]byte, error) {
	if n := statefile.FileBytes(body); n > k.MaxBytes() {
		return nil, fmt.Errorf("%s would have %d bytes, the limit is %d", name, n, k.MaxBytes())
	}
	return k.Encode(body), nil
}

// overwriteState writes over the file in place, which takes no new space. A crash may
// leave what readState calls damaged.
func overwriteState(k statefile.Format, fs vfs.FS, name string, body []byte) error {
	return writeSynced(fs, name, vfs.ReadWrite, k.Encode(body))
}

// ReplaceFile makes b the whole content of the file name, which may be absent.
// When it returns nil that is durable; else the old content stands, or either
// one if the error wraps ErrSync or ErrNoFiles. What a crash leaves under name and ".tmp" the
// next start of the data directory removes.
//
// The temporary is synced before the rename, since a name may reach the disk
// before the bytes it names; the directory after it, since the name may not
// reach it at all.
func ReplaceFile(fs vfs.FS, name string, b []byte) error {
	if err := placeFile(fs, name, b); err != nil {
		return err
	}
	return syncDir(fs, path.Dir(name))
}

// placeFile is ReplaceFile, but the caller syncs the directory.
func placeFile(fs vfs.FS, name string, b []byte) error {
	temp := name + tempSuffix
	if err := writeSynced(fs, temp, vfs.Create, b); err != nil {
		fs.Remove(temp) // the next write and the next start do not need this to work
		return err
	}
	if err := fs.Rename(temp, name); err != nil {
		fs.Remove(temp)
		return err
	}
	return nil
}

func writeSynced(fs vfs.FS, name string, m vfs.Mode, b []byte) error {
	return writeFile(fs, name, m, b, true)
}

// writeFile makes b the content of the file name, durably if sync is set.
func writeFile(fs vfs.FS, name string, m vfs.Mode, b []byte, sync bool) (err error) {
	f, err := fs.Open(name, m)
	if err != nil {
		return err
	}
	defer func() {
		if e := f.Close(); err == nil {
			err = e
		}
	}()
	if _, err := f.WriteAt(b, 0); err != nil {
		return err
	}
	if err := f.Truncate(int64(len(b))); err != nil || !sync { // a longer one may have lain there
		return err
	}
	return syncFile(f)
}

func syncFile(f vfs.File) error {
	err := f.Sync()
	if err != nil && mem.Mutant("fsync retried") {
		err = f.Sync()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSync, err)
	}
	return nil
}

// syncDir fsyncs a directory. If it could not be opened no fsync has failed,
// and the error wraps ErrNoFiles instead of ErrSync.
func syncDir(fs vfs.FS, name string) error {
	err := fs.SyncDir(name)
	if err == nil || noDescriptors(err) {
		return noRoom(err)
	}
	return fmt.Errorf("%w: %w", ErrSync, err)
}

// readState returns the body of the file name. The error wraps fs.ErrNotExist,
// wire.ErrCorrupt or ErrNewer, or is the disk's.
func readState(k statefile.Format, fs vfs.FS, name string) ([]byte, error) {
	body, _, err := readStateVersion(k, fs, name)
	return body, err
}

// readStateVersion is readState, and also returns the version the file was written in.
func readStateVersion(k statefile.Format, fs vfs.FS, name string) ([]byte, uint16, error) {
	f, err := fs.Open(name, vfs.Read)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	n, err := f.Size()
	if err != nil {
		return nil, 0, err
	}
	if n > k.MaxBytes() {
		return nil, 0, fmt.Errorf("%s: %w: %d bytes, the limit is %d", name, wire.ErrCorrupt, n, k.MaxBytes())
	}
	b := make([]byte, n)
	if _, err := f.ReadAt(b, 0); err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", name, err)
	}
	body, err := k.Decode(b)
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", name, err)
	}
	return body, statefile.Version(b), nil
}

// removeTemps removes what an interrupted write left among the entries of dir.
// It need not be durable: a temporary that comes back is removed again.
func removeTemps(fs vfs.FS, dir string, es []vfs.Entry) error {
	for _, e := range es {
		if e.Dir || !strings.HasSuffix(e.Name, tempSuffix) {
			continue
		}
		if err := fs.Remove(path.Join(dir, e.Name)); err != nil && !notExist(err) {
			return err
		}
	}
	return nil
}

// removeSynced durably removes files of dir, which may be absent.
func removeSynced(fsys vfs.FS, dir string, names ...string) error {
	for _, name := range names {
		if err := fsys.Remove(dir + "/" + name); err != nil && !notExist(err) {
			return err
		}
	}
	return syncDir(fsys, dir)
}
