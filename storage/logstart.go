package storage

import (
	"errors"
	"path"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// The log-start file says up to which offset a replica has deleted segments on
// purpose. Recovery needs it only if the recovery point is lost: were missing
// segments then taken for a trim, the replica would, as a leader, make the
// others delete their copies. A value that is too low only causes a false alarm.
//
//	| offset i64 |
const logStartName = "log-start"

// saveLogStart precedes the deletion of segments. It ignores a Shortage, which
// the deletion may be about to end.
func saveLogStart(fs vfs.FS, dir string, start wire.Offset) error {
	err := writeState(statefile.LogStartFile, fs, path.Join(dir, logStartName), wire.Append64(nil, start))
	if Shortage(err) || notExist(err) { // the partition may have been deleted
		return nil
	}
	return err
}

// loadLogStart reads the file. One that is absent or damaged says 0.
func (r *recovery) loadLogStart() error {
	if _, exists := r.has[logStartName]; !exists {
		return nil
	}
	b, err := readState(statefile.LogStartFile, r.log.home.fs, path.Join(r.log.home.path, logStartName))
	if err == nil {
		r.deletedBelow = max(wire.Offset(wire.NewReader(b).I64()), 0)
	} else if !errors.Is(err, wire.ErrCorrupt) {
		return err
	}
	return nil
}

// updateLogStart brings the file up to the recovery point.
func (r *recovery) updateLogStart() error {
	if !r.in.Replica || r.log.start <= r.deletedBelow {
		return nil
	}
	return saveLogStart(r.log.home.fs, r.log.home.path, r.log.start)
}
