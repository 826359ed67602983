package storage

import (
	"fmt"
	"math"
	"path"
	"strings"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	supersededPrefix = "superseded-by-"
	supersededFormat = supersededPrefix + "%010d-%020d"

	unknownEnd = wire.Offset(math.MaxInt64)
)

// A supersededMarker bounds the records in favour of which compaction may have removed earlier
// ones from this log. A truncation below that bound can leave a key without any value.
//
// View.Cleaned is no such bound. It rises only when a pass ends, although each swap removes
// records, and it knows nothing of batches that another replica compacted before they were copied.
//
// The marker is an empty file whose name holds the bound. It is durable before the records go.
// Older builds ignore it, and remove it when they restart the log.
type supersededMarker struct {
	epoch wire.Epoch  // those records are of this leader epoch or an earlier one
	end   wire.Offset // and lie below; unknownEnd while this log may not have them yet
	file  string      // its name, which after an error may be ahead of the bound; "": none
}

// load takes in the marker among the entries of a log's folder.
func (m *supersededMarker) load(entries []vfs.Entry) {
	for _, e := range entries {
		if !strings.HasPrefix(e.Name, supersededPrefix) {
			continue
		}
		var found supersededMarker
		if _, err := fmt.Sscanf(e.Name, supersededFormat, &found.epoch, &found.end); err == nil {
			*m = supersededMarker{max(m.epoch, found.epoch), max(m.end, found.end), e.Name}
		}
	}
}

// markSuperseded durably replaces the bound. After a Shortage the old one stays in force.
func (l *Log) markSuperseded(epoch wire.Epoch, end wire.Offset) error {
	h, m := l.home, &l.superseded
	epoch = max(epoch, m.epoch)
	name := fmt.Sprintf(supersededFormat, epoch, end)
	if epoch == m.epoch && end == m.end && name == m.file {
		return nil
	}
	var err error
	if m.file != "" && m.file != name {
		err = h.fs.Rename(path.Join(h.path, m.file), path.Join(h.path, name))
	}
	if m.file == "" || notExist(err) {
		err = writeSynced(h.fs, path.Join(h.path, name), vfs.Create, nil)
	}
	if err == nil {
		m.file = name
		err = syncDir(h.fs, h.path)
	}
	if err != nil && !notExist(err) { // else the partition was deleted
		return noRoom(err)
	}
	m.epoch, m.end = epoch, end
	h.supersededEnd.Store(int64(end))
	return nil
}

// lacksRecords reports whether b has fewer records than offsets, as compaction leaves it.
func lacksRecords(b wire.Batch) bool { return b.Count() <= int(b.LastOffsetDelta()) }

// mayBeCompacted is false for a log whose batches lack records only because they fill gaps.
func (l *Log) mayBeCompacted() bool { return l.o.Compacted || l.superseded.end > 0 }

// PrepareCopy precedes an AppendReplicated of batches that the leader may have compacted.
// The owner calls it. Errors are those of Append.
func (l *Log) PrepareCopy(data []byte, leader wire.Epoch) error {
	if !l.mayBeCompacted() {
		return nil
	}
	for b, err := range wire.Batches(data) {
		if err == nil && lacksRecords(b) {
			return l.markSuperseded(leader, unknownEnd)
		}
	}
	return nil
}

// Prepare precedes the swap of a repaired segment into l, in the given leader epoch. The owner calls it.
func (r *Repair) Prepare(l *Log, leader wire.Epoch) error {
	if !r.compacted || !l.mayBeCompacted() {
		return nil
	}
	return l.markSuperseded(leader, unknownEnd)
}

// SettleCopies says that the log has every committed record, and so those that superseded what
// its copied batches lack. The owner calls it.
func (l *Log) SettleCopies() error {
	if l.superseded.end != unknownEnd {
		return nil
	}
	return l.markSuperseded(l.epochs.last(), l.tail.End())
}

// SupersededFrom reports whether the log may lack records because of later ones that lie at
// or beyond an offset and precede a leader epoch. The owner calls it.
func (l *Log) SupersededFrom(offset wire.Offset, before wire.Epoch) bool {
	return offset < l.supersededEnd() && l.superseded.epoch < before
}

// supersededEnd leaves out what a truncation has removed.
func (l *Log) supersededEnd() wire.Offset {
	if l.superseded.end == unknownEnd {
		return unknownEnd
	}
	return min(l.superseded.end, l.tail.End())
}
