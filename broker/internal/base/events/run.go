package events

import (
	"log/slog"
	"sync"
	"time"

	"github.com/teralog/teralog/storage/vfs"
)

const (
	retryInterval = time.Second // after a failed save
	stopTimeout   = time.Second // for a disk or log that hangs
)

// Start loads the events that the previous process saved in dir into b, which
// must be empty. It then saves and logs new events until stop is called.
func (b *Buffer) Start(fs vfs.FS, dir string, log *slog.Logger) (stop func()) {
	f := &file{fs: fs, name: dir + "/" + FileName}
	if err := f.load(b); err != nil {
		log.Warn("cannot read the saved events", "file", f.name, "err", err)
	}
	quit, ended := make(chan struct{}), make(chan struct{}, 2)
	go func() { b.runSaver(f, log, quit); ended <- struct{}{} }()
	go func() { b.runLogger(log, quit); ended <- struct{}{} }()
	return sync.OnceFunc(func() {
		close(quit)
		for range cap(ended) {
			select {
			case <-ended:
			case <-time.After(stopTimeout):
			}
		}
	})
}

func (b *Buffer) runLogger(log *slog.Logger, quit <-chan struct{}) {
	for {
		select {
		case <-b.Log(log):
		case <-quit:
			b.Log(log)
			return
		}
	}
}

func (b *Buffer) runSaver(f *file, log *slog.Logger, quit <-chan struct{}) {
	var retry <-chan time.Time // set while saving fails
	for {
		wake, err := f.save(b)
		switch {
		case err != nil && retry == nil:
			log.Warn("cannot save events; a restart would lose them", "file", f.name, "err", err)
		case err == nil && retry != nil:
			log.Info("events are being saved again", "file", f.name)
		}
		if retry = nil; err != nil {
			retry = time.After(retryInterval)
		}
		select {
		case <-wake:
		case <-retry:
		case <-quit:
			if err := f.close(b); err != nil {
				log.Warn("cannot save the last events", "file", f.name, "err", err)
			}
			return
		}
	}
}
