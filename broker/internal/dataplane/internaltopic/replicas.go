package internaltopic

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// appendTimeout is long enough for a stalled follower to leave the ISR.
const appendTimeout = 15 * time.Second

// A State describes a local replica.
type State struct {
	Leader    bool // by the metadata, and not suspended
	Epoch     wire.Epoch
	Ready     bool  // the replica leads in Epoch, and its whole log is committed
	Damaged   bool  // the log has known damage
	Origin    int64 // changes when a restore replaces the topic
	Start     wire.Offset
	End       wire.Offset
	Committed wire.Offset // the high watermark
	// EpochBefore returns the leader epoch of the record before an offset. It may
	// be nil if the replica is empty or missing.
	EpochBefore func(wire.Offset) wire.Epoch
}

// Replicas are one broker's replicas of one internal topic.
type Replicas struct {
	ID    wire.TopicID
	Node  wire.NodeID
	Image func() *coord.Image
	Set   *repl.Set
	Now   func() mem.Now
}

// view returns the state of the local replica, or nil if there is none in service.
func (r *Replicas) view(partition int32) *repl.View {
	if p := r.Set.Replica(wire.PartitionID{Topic: r.ID, Partition: partition}); p != nil {
		if v := p.View(); v.Err == nil {
			return v
		}
	}
	return nil
}

// Partitions returns their number, or 0 before the topic is created. A topic counts only
// once it is restored, since it can be deleted until then.
func (r *Replicas) Partitions() int {
	if t := r.Image().TopicByID(r.ID); t != nil && t.Config.Mirror != coord.MirrorRestoring {
		return len(t.Partitions)
	}
	return 0
}

// State describes the local replica of a partition.
func (r *Replicas) State(partition int32) State {
	image := r.Image()
	t := image.TopicByID(r.ID)
	if t == nil || t.Config.Mirror == coord.MirrorRestoring || int(partition) >= len(t.Partitions) {
		return State{Epoch: wire.NoEpoch} // a restore is replacing it
	}
	place := t.Partitions[partition]
	suspended := r.Set.Suspended(wire.PartitionID{Topic: r.ID, Partition: partition})
	st := State{Leader: place.Leader == r.Node && !suspended, Epoch: place.Epoch}
	restoredAt, _ := image.Imported(r.ID)
	st.Origin = max(t.Created, restoredAt)
	if v := r.view(partition); v != nil {
		st.Start, st.End, st.Committed, st.EpochBefore = v.Start, v.End, v.Committed, v.Log.EpochBefore
		st.Damaged = len(v.Log.Damage()) > 0
		st.Ready = st.Leader && v.Ready() && v.Epoch == st.Epoch && v.Committed == v.End
	}
	return st
}

// Read returns whole batches in [from, bound), at least one, and the offset after them.
// It may wait for the disk.
func (r *Replicas) Read(partition int32, from, bound wire.Offset, maxBytes int) ([]byte, wire.Offset, error) {
	v := r.view(partition)
	if v == nil {
		return nil, from, wire.CodeOffline
	}
	return AppendBatches(nil, v.Log, from, bound, maxBytes)
}

// AppendBatches is Replicas.Read for any log, which appends to dst.
func AppendBatches(dst []byte, log *storage.View, from, bound wire.Offset, maxBytes int) ([]byte, wire.Offset, error) {
	found, err := log.Find(from, bound, maxBytes)
	if err != nil {
		return dst, from, err
	}
	if found.Len == 0 {
		return dst, from, fmt.Errorf("no batch between offsets %d and %d", from, bound)
	}
	defer func() { found.Done() }() // Check may replace it
	if !found.Sound() {
		if err := found.Check(); err != nil { // records the damage, so that it gets repaired
			return dst, from, err
		}
	}
	all := slices.Grow(dst, int(found.Len))[:len(dst)+int(found.Len)]
	_, err = found.R.ReadAt(all[len(dst):], found.Off)
	if err == nil && !intact(all[len(dst):]) { // damaged since they were checked
		err = cmp.Or(found.Check(), errChanged)
	}
	return all, found.Next, err
}

var errChanged = wire.Errorf(wire.CodeStorageError, "batches have changed while they were read")

// ReadPart fills buf from a position in the batch that holds an offset. The caller must verify the bytes.
// It may wait for the disk.
func (r *Replicas) ReadPart(partition int32, offset wire.Offset, position int64, buf []byte) error {
	v := r.view(partition)
	if v == nil {
		return wire.CodeOffline
	}
	found, err := v.Log.Find(offset, v.End, 1)
	if err != nil || found.Len == 0 {
		return cmp.Or(err, io.EOF)
	}
	defer found.Done()
	if position+int64(len(buf)) > found.Len {
		return io.EOF
	}
	_, err = found.R.ReadAt(buf, found.Off+position)
	return err
}

func intact(batches []byte) bool {
	for b, err := range wire.Batches(batches) {
		if err != nil || b.Verify() != nil {
			return false
		}
	}
	return true
}

// AnyOffset is the condition of an append that has none.
const AnyOffset wire.Offset = -1

// Append writes b with acks=all if this broker leads in exactly that epoch. It fails with
// CONFLICT unless b gets the offset at. Appends reach the log in the order of the calls.
func (r *Replicas) Append(partition int32, epoch wire.Epoch, at wire.Offset, b wire.Batch, done func(error)) {
	p, err := r.Set.Leader(wire.PartitionID{Topic: r.ID, Partition: partition})
	if err != nil {
		done(err)
		return
	}
	now := r.Now().Mono
	p.Submit([]repl.Write{{Batch: b, Acks: wire.AcksAll, Fenced: true, Epoch: epoch, Since: now, Deadline: now + appendTimeout,
		Rules: storage.Rules{Conditional: at != AnyOffset, Offset: at},
		Done:  func(_ storage.Appended, err error) { done(err) }}})
}
