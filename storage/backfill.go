package storage

import (
	"path"

	"github.com/teralog/teralog/storage/vfs"
)

// backfillName is an empty file in the folder of a new replica that has yet to catch up.
const backfillName = "backfill"

// MarkedBackfill reports whether the log had the mark of MarkBackfill when it was opened.
func (l *Log) MarkedBackfill() bool { return l.replica.markedBackfill }

// MarkBackfill records whether the replica is copying its leader's log for the first time. The mark
// is not synced, so it is only a hint. It may run beside the owner.
func (l *Log) MarkBackfill(on bool) error {
	name := path.Join(l.home.path, backfillName)
	if !on {
		return l.home.fs.Remove(name)
	}
	f, err := l.home.fs.Open(name, vfs.Create)
	if err != nil {
		return err
	}
	return f.Close()
}
