package storage

import (
	"fmt"
	"path"

	"github.com/teralog/teralog/wire"
)

// RewindLog copies the records from offset to on into quarantine and removes them.
// If retention or compaction has passed to, what precedes it is incomplete, and
// the log restarts empty. The conditions are those of TruncateLog.
func (d *Dir) RewindLog(l *Log, to wire.Offset) error { return d.RewindOrRestartLog(l, to, 0) }

// RewindOrRestartLog is RewindLog, but a log that restarts does so at offset restart instead of 0.
func (d *Dir) RewindOrRestartLog(l *Log, to, restart wire.Offset) error {
	v := l.View()
	from := max(to, v.start)
	folder := fmt.Sprintf("%v-failback-%d", v.home.id, v.EpochBefore(from+1))
	if err := d.copyBatches(v, from, path.Join(d.in(quarantineName), folder)); err != nil {
		return fmt.Errorf("quarantine from offset %d: %w", to, err)
	}
	// The marker may overstate, so it counts only if the records will be copied again.
	if to < max(v.start, v.Cleaned()) || restart < to && to < l.supersededEnd() {
		return d.RestartLog(l, restart, nil)
	}
	return d.TruncateLog(l, to)
}

// CompactedPast reports whether compaction, including a pass that is running, may make a rewind
// to an offset empty the log. It describes the log as it is now, not as it was in v.
func (v *View) CompactedPast(to wire.Offset) bool {
	h := v.home // read in the order in which a pass sets them
	return int64(to) < h.compactingTo.Load() || int64(to) < h.supersededEnd.Load() || to < h.latest.Load().Cleaned()
}
