package audit

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"sync"

	"github.com/teralog/teralog/storage/vfs"
)

// An eventLog is the file that has a batch's events while the batch is in memory.
// It is safe for concurrent use. Only sync and close wait for the disk.
type eventLog struct {
	fs   vfs.FS
	name string
	id   batchID
	seed uint32 // of the checksums

	mu     sync.Mutex
	frames []byte // all of them, since a new target needs a whole copy; nil once it is closed
	synced int    // bytes of frames
	copies copyState
	closed bool  // changes under both locks
	broken error // of a sync, after which the kernel may have dropped pages and yet report success

	disk    chan struct{} // a lock for the fields below, which is held during I/O
	file    vfs.File      // nil until the first write
	written int64         // bytes of frames
	length  int64         // of the file
	named   bool          // its entry in the directory is durable
}

func newEventLog(fs vfs.FS, name string, id batchID) *eventLog {
	return &eventLog{fs: fs, name: name, id: id, seed: nameSum(name), disk: make(chan struct{}, 1)}
}

// add queues a frame. Only a batch that the full spool cannot take reaches the limit.
func (l *eventLog) add(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.frames) < 2*maxLogBytes && !l.closed {
		l.frames = appendFrame(l.frames, l.seed, body)
	}
}

// from returns the frames after an offset. They never change. l may be nil.
func (l *eventLog) from(offset int64) []byte {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.frames[min(offset, int64(len(l.frames))):]
}

// A copyState is the result of a sealed log's last round of copies. Packing the batch
// ends its notices, so that waits until those of the next batch have their copies.
type copyState uint8

const (
	copied copyState = iota // or it needs no copy
	copying
	notCopied
)

// copyState may be called on nil.
func (l *eventLog) copyState() copyState {
	if l == nil {
		return copied
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.copies
}

func (l *eventLog) setCopyState(state copyState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copies = state
}

func (l *eventLog) size() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int64(len(l.frames))
}

// unsynced reports whether frames wait for a sync. l may be nil.
func (l *eventLog) unsynced() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.synced < len(l.frames)
}

// usable reports whether further frames can become durable. It is true for nil.
func (l *eventLog) usable() bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.broken == nil
}

// sync makes the queued frames durable. l may be nil.
func (l *eventLog) sync() error {
	if l == nil {
		return nil
	}
	l.disk <- struct{}{}
	defer func() { <-l.disk }()
	l.mu.Lock()
	frames, broken := l.frames[l.synced:], l.broken
	l.mu.Unlock()
	if len(frames) == 0 {
		return broken
	}
	if err := l.write(frames); err != nil {
		return err // they stay queued
	}
	err := l.file.Sync()
	if err == nil && !l.named {
		err = l.fs.SyncDir(path.Dir(l.name))
		l.named = true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.synced += len(frames)
	l.broken = cmp.Or(l.broken, err)
	return l.broken
}

func (l *eventLog) write(frames []byte) error {
	if l.closed {
		return fs.ErrClosed
	}
	if l.file == nil {
		f, err := l.fs.Open(l.name, vfs.Create)
		if err != nil {
			return err
		}
		l.file = f
	}
	end := l.written + int64(len(frames))
	if end > l.length { // the file grows in steps, so that most syncs change neither its size nor its blocks
		frames = slices.Concat(frames, padding[end%int64(len(padding)):])
	}
	if _, err := l.file.WriteAt(frames, l.written); err != nil {
		return err
	}
	l.length = max(l.length, l.written+int64(len(frames)))
	l.written = end
	return nil
}

// close follows the last sync. Nothing touches the file afterwards. l may be nil.
func (l *eventLog) close() {
	if l == nil {
		return
	}
	l.disk <- struct{}{}
	defer func() { <-l.disk }()
	if l.file != nil && !l.closed {
		l.file.Close() // the sync has reported any loss
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.synced < len(l.frames) {
		l.broken = cmp.Or(l.broken, fs.ErrClosed)
	}
	l.frames, l.synced = nil, 0
}
