package checkpoint

import "github.com/teralog/teralog/wire"

// A checkpoint costs several fsyncs. If a log has only grown, its progress moves the
// recovery point. A checkpoint then merely shortens the next recovery, and is taken by volume.
const (
	// maxBehindBytes bounds what a directory's logs together keep above their last
	// checkpoints without one becoming due.
	maxBehindBytes = 256 << 20
	// Below that, so many logs get a checkpoint per PointEvery, or as many more as it
	// takes to serve each within maxBehindPeriods.
	pointsPerPeriod  = 2
	maxBehindPeriods = 60
)

// A segmentAndEpoch is the part of a log's state whose change needs a prompt checkpoint:
// compaction waits for one in a later segment, and it saves the leader epochs.
type segmentAndEpoch struct {
	activeBase wire.Offset
	epoch      wire.Epoch // of the last batch
}

// Flushed follows a flush, with the bytes appended since the log was opened.
func (l *Log) Flushed(written int64) {
	l.fallBehind(written - l.written)
	l.written = written
	flushed, ok := l.log.Progress()
	l.setProgress(flushed)
	l.markProgress()
	v := l.log.View()
	at := segmentAndEpoch{v.ActiveBase(), v.EpochBefore(v.End())}
	if at != l.flushedIn || !ok {
		l.flushedIn = at
		l.MarkChanged()
	}
}

// fallBehind records that the log is ahead of its last checkpoint by more bytes.
func (l *Log) fallBehind(bytes int64) {
	bytes = max(bytes, 1)
	if l.behind.Add(bytes) == bytes {
		l.owner.logsBehind.Add(1)
		l.enlist()
	}
}

func (l *Log) catchUp() {
	if l.behind.Swap(0) > 0 {
		l.owner.logsBehind.Add(-1)
	}
}

// dueByVolume is called by the checkpointer once per PointEvery.
func (l *Log) dueByVolume() bool {
	bytes := l.behind.Load()
	if bytes == 0 {
		return false
	}
	logs := max(l.owner.logsBehind.Load(), 1)
	l.credit += max(maxBehindPeriods*pointsPerPeriod/logs, 1)
	turn := l.credit >= maxBehindPeriods
	l.credit %= maxBehindPeriods
	return turn || bytes >= maxBehindBytes/logs
}
