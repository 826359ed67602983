package audit

import (
	"io/fs"
	"path"
	"sync"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// copyFiles keeps the newest copy from each broker open, since opening it costs more than the write of a part.
type copyFiles struct {
	mu       sync.Mutex // is held during I/O
	byOrigin map[wire.NodeID]openCopy
	closed   bool
}

type openCopy struct {
	id   copyID
	file vfs.File
}

func (t *Trail) writeCopy(id copyID, offset int64, data []byte) error {
	files := &t.copies.files
	files.mu.Lock()
	defer files.mu.Unlock()
	if files.closed {
		return fs.ErrClosed
	}
	if files.byOrigin[id.origin].id != id {
		files.drop(id.origin)
		f, err := t.FS.Open(t.fileOfCopy(id), vfs.Create)
		if err != nil {
			return err
		}
		files.byOrigin[id.origin] = openCopy{id, f}
	}
	_, err := files.byOrigin[id.origin].file.WriteAt(data, offset)
	if err != nil {
		files.drop(id.origin)
	}
	return err
}

func (files *copyFiles) drop(origin wire.NodeID) {
	if open, ok := files.byOrigin[origin]; ok {
		open.file.Close() // copies are not promised to be on the disk
		delete(files.byOrigin, origin)
	}
}

// release must precede the removal or the replacement of a copy's file.
func (files *copyFiles) release(id copyID) {
	files.mu.Lock()
	defer files.mu.Unlock()
	if files.byOrigin[id.origin].id == id {
		files.drop(id.origin)
	}
}

// closeCopies flushes the copies, so that they outlast a power loss after a clean stop. It
// ignores errors: the broker is stopping, and no copy was promised to be on the disk.
func (t *Trail) closeCopies() {
	files := &t.copies.files
	files.mu.Lock()
	defer files.mu.Unlock()
	files.closed = true
	for origin := range files.byOrigin {
		files.drop(origin)
	}
	if t.copies.bytes.Load() == 0 {
		return
	}
	entries, _ := t.FS.ReadDir(t.Dir)
	for _, e := range entries {
		if _, isCopy := parseCopyName(e.Name); !isCopy {
			continue
		}
		if f, err := t.FS.Open(path.Join(t.Dir, e.Name), vfs.ReadWrite); err == nil {
			f.Sync()
			f.Close()
		}
	}
	t.FS.SyncDir(t.Dir)
}
