package audit

import (
	"cmp"
	"path"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/storage"
)

// An eventLog is the file that has a batch's events while the batch is in memory.
// It is safe for concurrent use. add and size never wait for the disk.
type eventLog struct {
	fs   storage.FS
	name string
	seed uint32 // of the checksums

	synced atomic.Int64 // bytes

	mu      sync.Mutex
	pending []byte // not written yet
	added   int64  // bytes
	writer  logWriter

	disk    chan struct{} // a lock for the fields below, which is held during I/O
	file    storage.File  // nil until the first write
	written int64
	closed  bool
}

func newEventLog(fs storage.FS, name string) *eventLog {
	return &eventLog{fs: fs, name: name, seed: nameSum(name), disk: make(chan struct{}, 1)}
}

// add queues a frame. Only a batch that the full spool cannot take reaches the limit.
func (l *eventLog) add(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.added < 2*maxLogBytes {
		before := len(l.pending)
		l.pending = appendFrame(l.pending, l.seed, body)
		l.added += int64(len(l.pending) - before)
	}
}

func (l *eventLog) size() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.added
}

// write passes the queued frames to the page cache. After an error they stay queued.
func (l *eventLog) write() error {
	l.disk <- struct{}{}
	defer func() { <-l.disk }()
	l.mu.Lock()
	frames := l.pending
	l.mu.Unlock()
	if len(frames) == 0 || l.closed {
		return nil
	}
	if l.file == nil {
		f, err := l.fs.Open(l.name, storage.Create)
		if err != nil {
			return err
		}
		l.file = f
	}
	n, err := l.file.WriteAt(frames, l.written)
	l.written += int64(n)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = l.pending[n:]
	return err
}

// sync makes the frames durable. Writes go on meanwhile.
func (l *eventLog) sync() error {
	if err := l.write(); err != nil {
		return err
	}
	l.disk <- struct{}{}
	file, written, closed := l.file, l.written, l.closed
	<-l.disk
	if closed || written == l.synced.Load() {
		return nil
	}
	err := file.Sync()
	if err == nil && l.synced.Load() == 0 {
		err = l.fs.SyncDir(path.Dir(l.name))
	}
	if err == nil {
		l.synced.Store(written)
	}
	return err
}

// close writes the last frames. Nothing touches the file afterwards.
func (l *eventLog) close() error {
	err := l.write()
	l.disk <- struct{}{}
	defer func() { <-l.disk }()
	if l.file != nil && !l.closed {
		err = cmp.Or(err, l.file.Close())
	}
	l.closed = true
	return err
}
