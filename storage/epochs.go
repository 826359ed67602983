package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sort"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// An epochStart says from which offset on a leader epoch wrote. Epochs rise
// strictly, starts never fall: two equal ones belong to a leader that wrote nothing.
type epochStart struct {
	epoch wire.Epoch
	start wire.Offset
}

// epochs is the history of leader epochs. list is shared with views: it is
// appended to, or replaced.
type epochs struct {
	home    *home
	list    []epochStart
	dirty   bool  // list says other than the file, and the file must hear of it
	idle    bool  // the newest epoch has written nothing, so the file need not have it yet
	asked   int64 // how often a Checkpoint has found it dirty
	trimmed bool  // the file has older epochs than list, no more

	corrected int64 // the first value of asked that includes the last CorrectEpoch
}

const epochsName = "leader-epoch-checkpoint"

func (h *epochs) last() wire.Epoch {
	if len(h.list) == 0 {
		return wire.NoEpoch
	}
	return h.list[len(h.list)-1].epoch
}

// epochAt returns the epoch that wrote an offset, wire.NoEpoch if none is known.
func epochAt(list []epochStart, at wire.Offset) wire.Epoch {
	if n := sort.Search(len(list), func(i int) bool { return list[i].start > at }); n > 0 {
		return list[n-1].epoch
	}
	return wire.NoEpoch
}

// EpochBefore returns the leader epoch of the record before offset end,
// wire.NoEpoch if it is not known. Unlike Epoch, it ignores epochs without records.
func (v *View) EpochBefore(end wire.Offset) wire.Epoch { return epochAt(v.epochs, end-1) }

// note records that a batch of epoch e is at offset at, and drops the entries that
// contradict it.
func (h *epochs) note(e wire.Epoch, at wire.Offset) {
	switch known := epochAt(h.list, at); {
	case known > e: // this replica led that epoch, and has since copied another leader's batches
		h.truncate(at)
	case known < e && known != wire.NoEpoch: // later entries are from a file that missed a truncation
		h.truncate(at + 1)
	}
	h.begin(e, at)
	h.dirty, h.idle = h.dirty || h.idle, false
}

// begin takes in that epoch e, if it is a new one, may write from offset at on.
func (h *epochs) begin(e wire.Epoch, at wire.Offset) {
	if e > h.last() {
		h.list = append(h.list, epochStart{e, at})
		h.idle = true
	}
}

// truncate forgets epochs that start at or behind end: also one that starts
// right there and wrote nothing, since whoever asked for the cut has another
// history from there on.
func (h *epochs) truncate(end wire.Offset) {
	n := len(h.list)
	for n > 0 && h.list[n-1].start >= end {
		n--
	}
	if n < len(h.list) {
		h.list = append([]epochStart(nil), h.list[:n]...)
		h.dirty = true
	}
}

// clamp moves epochs that start behind end, which the disk lost, to end. All but
// the newest are dropped: that one was promised and must not be given out again.
func (h *epochs) clamp(end wire.Offset) {
	last := h.last()
	h.truncate(end + 1)
	h.note(last, end)
}

// trim forgets epochs that ended at or before start, but not the newest. The
// start is durable: an older one must not come back to a log without its epochs.
func (h *epochs) trim(start wire.Offset) {
	n := 0
	for n+1 < len(h.list) && h.list[n+1].start <= start {
		n++
	}
	if n > 0 {
		h.list = append([]epochStart(nil), h.list[n:]...)
		h.trimmed = true
	}
}

// save makes the list durable.
func (h *epochs) save() error {
	if err := saveEpochs(h.home, h.list); err != nil {
		return err
	}
	h.dirty, h.trimmed, h.corrected = false, false, 0
	return nil
}

// saveEpochs writes one entry a leader epoch:
//
//	| topicID u64 | partition u32 | for each: epoch i32 | start i64 |
func saveEpochs(h *home, list []epochStart) error {
	if err := placeEpochs(h, list); err != nil {
		return err
	}
	return syncDir(h.fs, h.path)
}

// placeEpochs is saveEpochs, but the caller syncs the folder.
func placeEpochs(h *home, list []epochStart) error {
	name := path.Join(h.path, epochsName)
	b, err := encodeState(statefile.EpochsFile, name, encodeEpochs(h.id, list))
	if err != nil {
		return err
	}
	return placeFile(h.fs, name, b)
}

func encodeEpochs(id wire.PartitionID, list []epochStart) []byte {
	b := wire.Append64(nil, id.Topic)
	b = wire.Append32(b, id.Partition)
	for _, x := range list {
		b = wire.Append32(b, x.epoch)
		b = wire.Append64(b, x.start)
	}
	return b
}

// load reads the file. One that is absent is empty; ErrCorrupt means that list
// is empty and must be made again from the batches.
func (h *epochs) load() error {
	b, err := readState(statefile.EpochsFile, h.home.fs, path.Join(h.home.path, epochsName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	h.list, err = decodeEpochs(b, h.home.id)
	return err
}

func decodeEpochs(b []byte, want wire.PartitionID) ([]epochStart, error) {
	r := wire.NewReader(b)
	if id := statefile.ReadPartition(r); r.Err() == nil && id != want {
		r.Failf("epochs of partition %v, not %v", id, want)
	}
	list := make([]epochStart, 0, len(b)/12)
	last := epochStart{wire.NoEpoch, 0}
	for r.Left() > 0 {
		x := epochStart{wire.Epoch(r.I32()), wire.Offset(r.I64())}
		if r.Err() == nil && (x.epoch <= last.epoch || x.start < last.start) {
			r.Failf("epoch %d from offset %d after epoch %d from offset %d", x.epoch, x.start, last.epoch, last.start)
		}
		list, last = append(list, x), x
	}
	if err := r.Finish(); err != nil {
		return nil, fmt.Errorf("%s: %w", epochsName, err)
	}
	return list, nil
}

// CorrectEpoch records that leader epoch e begins at offset at, where the history
// has an older one because it was rebuilt without some damaged batches. The owner
// calls it, and swaps in no repair before EpochsCheckpointed: a restart would bring
// back the old history, and no damage to reveal it.
func (l *Log) CorrectEpoch(e wire.Epoch, at wire.Offset) {
	h := &l.epochs
	before := sort.Search(len(h.list), func(i int) bool { return h.list[i].start > at })
	after := sort.Search(len(h.list), func(i int) bool { return h.list[i].epoch > e })
	if epochAt(h.list, at) < e {
		h.list = slices.Concat(h.list[:before], []epochStart{{e, at}}, h.list[after:])
		h.dirty, h.corrected, l.dirty = true, h.asked+1, true
		l.publish()
	}
}

// EpochsCheckpointed reports whether the last CorrectEpoch is durable. The owner calls it.
func (l *Log) EpochsCheckpointed() bool { return l.flush.epochs.Load() >= l.epochs.corrected }

// NoteEpoch says that leader epoch e writes from the log's end on. The caller has e durable elsewhere.
// It is recorded with the first recovery point behind a batch of it. If the power goes
// before that, its batches tell of it at the next start, and if none is left, the epoch
// before it ends where it would have begun. An e that is not new changes nothing.
func (l *Log) NoteEpoch(e wire.Epoch) {
	l.epochs.begin(e, l.tail.End())
	l.publish()
}
