package storage

import (
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// The restart file commits the replacement of a log by an empty one. Opening a
// replica that has the file completes the replacement.
//
//	| offset i64 | producer snapshot, if any |
const restartName = "log-restart" // the metadata log keeps a "restart" file of its own

// RestartLog atomically replaces the log by an empty one that begins at offset
// at, with the producer state of a snapshot from ProducersBefore (nil: none).
// The conditions are those of TruncateLog, but an invalid snapshot, which is
// wire.ErrCorrupt, changes nothing.
func (d *Dir) RestartLog(l *Log, at wire.Offset, producers []byte) error {
	h := l.home
	if len(producers) > 0 {
		if _, id, of, err := producer.Decode(producers, l.o.producerLimits()); err != nil || id != h.id || of != at {
			return fmt.Errorf("%w: not the producer state of partition %v at offset %d", wire.ErrCorrupt, h.id, at)
		}
	}
	if err := h.release(allSegments); err != nil {
		return err
	}
	l.next.discard()
	name := path.Join(h.path, restartName)
	err := d.withReserve(func() error {
		return writeState(statefile.RestartFile, h.fs, name, append(wire.Append64(nil, at), producers...))
	})
	if _, absent := h.fs.Stat(name); err != nil && notExist(absent) {
		return err
	}
	if err == nil {
		err = d.restartOpen(l, at, producers)
	}
	return l.breakOn(err, "restart at", at)
}

func (d *Dir) restartOpen(l *Log, at wire.Offset, producers []byte) error {
	l.release()
	p, err := d.completeRestart(l.home.path, l.home.id, at, producers)
	if err != nil {
		return err
	}
	l.cleaned = cleanedState{} // its file is gone, like that of the epochs, so Reset need not sync either
	l.epochs = epochs{home: l.home, asked: l.epochs.asked}
	if err := l.Reset(at); err != nil {
		return err
	}
	l.superseded = supersededMarker{}
	l.home.supersededEnd.Store(0)
	l.flush.removed.Store(0)
	l.Checkpointed(p)
	return l.restoreProducers(at)
}

// resumeRestart completes a restart that a crash interrupted.
func (d *Dir) resumeRestart(dir string, id wire.PartitionID) error {
	b, err := readState(statefile.RestartFile, d.fs, path.Join(dir, restartName))
	if notExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	r := wire.NewReader(b)
	at := wire.Offset(r.I64())
	if r.Err() != nil || at < 0 {
		return fmt.Errorf("%s/%s: %w: no offset", dir, restartName, wire.ErrCorrupt)
	}
	if err := syncDir(d.fs, dir); err != nil { // the file's name may not be durable yet
		return err
	}
	_, err = d.completeRestart(dir, id, at, r.Raw(r.Left()))
	return err
}

// completeRestart leaves only the snapshot and a recovery point at offset at.
func (d *Dir) completeRestart(dir string, id wire.PartitionID, at wire.Offset, producers []byte) (Point, error) {
	p := Point{ID: id, Start: at, Offset: at, SegmentBase: at, Committed: at,
		GreatestTime: math.MinInt64, AppendTime: math.MinInt64, Snapshot: -1}
	es, err := d.fs.ReadDir(dir)
	if err != nil {
		return p, err
	}
	for _, e := range es {
		_, isFence := parseFence(e.Name)
		if isFence || slices.Contains([]string{manifestName, restartName, distrustName, syncModeName, backfillName}, e.Name) {
			continue
		}
		if err := d.fs.Remove(path.Join(dir, e.Name)); err != nil && !notExist(err) {
			return p, err
		}
	}
	if len(producers) > 0 {
		p.Snapshot = at
		err = d.withReserve(func() error {
			return writeState(statefile.SnapshotFile, d.fs, segmentName(dir, at, snapshotSuffix), producers)
		})
	} else {
		err = syncDir(d.fs, dir)
	}
	if err == nil && at > 0 {
		err = saveLogStart(d.fs, dir, at)
	}
	if err == nil {
		err = d.SavePoints([]Point{p})
	}
	if err == nil {
		err = d.fs.Remove(path.Join(dir, restartName))
	}
	if err != nil {
		return p, err
	}
	return p, syncDir(d.fs, dir)
}
