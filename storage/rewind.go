package storage

import (
	"errors"
	"fmt"
	"math"
	"path"

	"github.com/teralog/teralog/wire"
)

// RewindLog copies the records from offset to on into quarantine and removes them.
// If retention or compaction has passed to, what precedes it is incomplete, and
// the log restarts empty. The conditions are those of TruncateLog.
func (d *Dir) RewindLog(l *Log, to wire.Offset) error {
	v := l.View()
	if err := d.quarantineFrom(v, max(to, v.start)); err != nil {
		return fmt.Errorf("quarantine from offset %d: %w", to, err)
	}
	if to < max(v.start, v.Cleaned()) {
		return d.RestartLog(l, 0, nil)
	}
	return d.TruncateLog(l, to)
}

// quarantineFrom writes the batches as segment files, which `teralog dump` reads.
func (d *Dir) quarantineFrom(v *View, from wire.Offset) error {
	dir := path.Join(d.in(quarantineName), fmt.Sprintf("%v-failback-%d", v.home.id, v.EpochBefore(from+1)))
	if err := mkdirSynced(d.fs, dir); err != nil {
		return err
	}
	for from < v.End() {
		r, err := v.Find(from, v.End(), math.MaxInt32)
		if bad, ok := errors.AsType[*CorruptRange](err); ok {
			from = max(bad.To, from+1)
			continue
		}
		if err != nil {
			return err
		}
		_, err = copySynced(d.fs, segmentName(dir, r.First, logSuffix), r.R.(File), r.Off, r.Off+r.Len)
		if r.Done(); err != nil {
			return err
		}
		from = r.Next
	}
	return syncDir(d.fs, dir)
}
