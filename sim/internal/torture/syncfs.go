package torture

import (
	"log/slog"

	"github.com/teralog/teralog/storage/vfs"
)

const logSyncfs = "syncfs completed"

// A syncfsLogger logs each successful syncfs, so that a test can wait for merged flushes.
type syncfsLogger struct {
	vfs.FS
	log *slog.Logger
}

func (fs syncfsLogger) Volume(name string) (vfs.Volume, error) {
	v, err := fs.FS.Volume(name)
	if err != nil {
		return nil, err
	}
	return loggedVolume{v, fs.log}, nil
}

type loggedVolume struct {
	vfs.Volume
	log *slog.Logger
}

func (v loggedVolume) Sync() error {
	err := v.Volume.Sync()
	if err == nil {
		v.log.Info(logSyncfs)
	}
	return err
}
