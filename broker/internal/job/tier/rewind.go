package tier

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// anyEpoch names objects that no leader wrote, so that only a later generation lets the sweep delete them.
const anyEpoch = math.MaxInt32

// A rewind makes a partition's remote data end at a fork, and hides the transactions that are
// open there. Their markers are void, and the indexes of their objects may say that they committed.
type rewind struct {
	writer *archiver // lends its methods that store lists, and never runs
	fork   wire.Offset
	ptr    pointer // becomes the new one
	root   *node

	// unsure has the producers whose first marker after the fork may end a transaction that began
	// before it. They are false once that is settled.
	unsure map[wire.ProducerID]bool
}

// Rewind prepares the store for a coord.MirrorTopic that voids a partition's records from the
// fork on, and returns the item for its If. It copies the later batches to
//
//	quarantine/<name>/<source>/<partition>/<generation of their object>/<base>.log
//
// which brokers never delete. Readers notice nothing before that command, and the call may be
// repeated. read returns some batches of the leader's log, from an offset on. It is nil if the
// transactions that are open at the fork will end as they did before, so that none is hidden.
func (t *Tier) Rewind(
	co *task.Coro, id wire.PartitionID, fork wire.Offset, read func(wire.Offset) ([]byte, error),
) (coord.Op, error) {
	image := t.Image()
	ptr, _ := lookup(image, id)
	op, cuts := Unchanged(image, id), ptr.next() > fork
	if !cuts && ptr.start >= ptr.end {
		return op, nil
	}
	if ptr.adopted() {
		return op, errStoreAhead
	}
	r := &rewind{writer: &archiver{Tier: t, id: id, epoch: anyEpoch}, fork: fork, ptr: ptr, unsure: map[wire.ProducerID]bool{}}
	r.ptr.generation++
	err := t.onAdmin(co, func() (err error) {
		if r.root, err = r.writer.getManifest(ptr.manifest); err != nil || !cuts {
			return err
		}
		return r.cut()
	})
	if err != nil {
		return op, err
	}
	open, err := stillOpen(r.root.open, r.ptr.end, fork, read)
	if err != nil || !cuts && len(open) == 0 {
		return op, err
	}
	for _, txn := range open {
		txn.Last = fork
		r.root.aborted = append(r.root.aborted, txn)
	}
	err = t.onAdmin(co, func() (err error) {
		r.ptr.manifest, err = r.writer.putManifest(r.root, r.ptr.generation)
		return err
	})
	op.Value = r.ptr.encode()
	return op, err
}

func (t *Tier) onAdmin(co *task.Coro, f func() error) error {
	return co.Wait(func(done func(error)) {
		if !t.admin.Submit(func() { done(f()) }, func() { done(errPanic) }) {
			done(errBusy)
		}
	})
}

// stillOpen returns the transactions that have no marker in [from, to) of the local log.
func stillOpen(
	open []wire.AbortedTxn, from, to wire.Offset, read func(wire.Offset) ([]byte, error),
) ([]wire.AbortedTxn, error) {
	if read == nil {
		return nil, nil
	}
	n := node{open: slices.Clone(open)}
	for len(n.open) > 0 && from < to {
		data, err := read(from)
		if err != nil || len(data) == 0 {
			return nil, cmp.Or(err, fmt.Errorf("offset %d is not committed", from))
		}
		for b, err := range wire.Batches(data) {
			if err != nil {
				return nil, err
			}
			if from = b.NextOffset(); b.Control() && from <= to {
				n.trackTxn(b)
			}
		}
	}
	return n.open, nil
}

// cut saves the objects beyond the fork, and takes them out of the root and the pointer.
func (r *rewind) cut() error {
	kept, later, err := r.split(r.root.children)
	for i := 0; err == nil && i < len(later); i++ {
		err = r.save(later[i])
	}
	if err != nil {
		return err
	}
	if r.ptr.start >= r.fork {
		at := r.fork
		if r.ptr.start > r.fork { // the replicas copy such a partition afresh
			at = 0
		}
		r.ptr = pointer{topic: r.ptr.topic, generation: r.ptr.generation, start: at, end: at, epoch: wire.NoEpoch}
		r.root = new(node)
		return nil
	}
	if len(later) > 0 && later[0].base < r.fork {
		object, err := r.shorten(later[0])
		if err != nil {
			return err
		}
		if kept = append(kept, object); len(kept) == 1 {
			r.ptr.oldest = object
		}
	}
	void := func(t wire.AbortedTxn) bool { return t.First >= r.fork }
	r.root = &node{children: kept, aborted: slices.DeleteFunc(r.root.aborted, void), open: slices.DeleteFunc(r.root.open, void)}
	r.ptr.end, r.ptr.epoch = r.fork, wire.NoEpoch
	_, err = r.scanBack(kept)
	return err
}

// split returns the pages and objects that end at or below the fork, and the other objects.
func (r *rewind) split(list []ref) (kept, later []ref, _ error) {
	for _, child := range list {
		switch {
		case child.end <= r.fork:
			kept = append(kept, child)
		case child.kind == kindObject:
			later = append(later, child)
		default:
			page, err := r.writer.getNode(child)
			if err != nil {
				return nil, nil, err
			}
			below, above, err := r.split(page.children)
			if err != nil {
				return nil, nil, err
			}
			kept, later = append(kept, below...), append(later, above...)
		}
	}
	return kept, later, nil
}

// batches reads and verifies a block. One that stands for lost records has none.
func (r *rewind) batches(block ref) (all []wire.Batch, _ error) {
	data, err := r.writer.get(block)
	if err != nil || bytes.Equal(data, lostBlock(block.base, block.end)) {
		return nil, err
	}
	for b, err := range wire.Batches(data) {
		if err == nil {
			err = b.Verify()
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", block.key, err)
		}
		all = append(all, b)
	}
	return all, nil
}

// save copies an object's batches from the fork on to quarantine, in the form of a segment.
func (r *rewind) save(object ref) error {
	w, from := r.writer, max(r.fork, r.ptr.start, object.base)
	if object.end <= from {
		return nil
	}
	index, err := w.getNode(object)
	if err != nil {
		return err
	}
	blocks := slices.DeleteFunc(index.children, func(block ref) bool { return block.end <= from })
	name, _ := parseKey(object.key)
	key := fmt.Sprintf("%s%d/%020d.log", w.quarantinePrefix(r.ptr.topic, w.id), name.generation, from)
	return w.Store.Put(w.ctx, w.encrypted(key), &chunkReader{next: func() (data []byte, _ error) {
		if len(blocks) == 0 {
			return nil, io.EOF
		}
		all, err := r.batches(blocks[0])
		blocks = blocks[1:]
		for _, b := range all {
			if b.NextOffset() > from {
				r.noteVoid(b)
				data = append(data, b...)
			}
		}
		return data, err
	}})
}

// noteVoid takes the batches after the fork, in order. No transaction began before its
// producer's sequence 0, and the indexes already list those that aborted.
func (r *rewind) noteVoid(b wire.Batch) {
	producer, _, sequence := b.Producer()
	if _, seen := r.unsure[producer]; seen || !b.Transactional() {
		return
	}
	if m, ok := b.Marker(); ok {
		r.unsure[producer] = m.Commit
	} else if sequence == 0 {
		r.unsure[producer] = false
	}
}

// shorten stores the part of an object below the fork as a new one.
func (r *rewind) shorten(old ref) (object ref, _ error) {
	w := r.writer
	index, err := w.getNode(old)
	if err != nil {
		return object, err
	}
	index.children = slices.DeleteFunc(index.children, func(block ref) bool { return block.base >= r.fork })
	name, _ := parseKey(old.key)
	key := w.successorKey(w.id, old, objectName{name.base, r.ptr.generation, anyEpoch})
	rest, size := index.children, int64(0)
	err = w.Store.Put(w.ctx, key, &chunkReader{next: func() (data []byte, err error) {
		switch {
		case object.key != "":
			return nil, io.EOF
		case len(rest) == 0:
			data, object = index.encode(kindObject, key, size)
			return data, nil
		}
		block := &rest[0]
		data, err = r.shortenBlock(block)
		block.key, block.pos, block.size = key, size, int64(len(data))
		rest, size = rest[1:], size+block.size
		return data, err
	}})
	if err == nil {
		_, err = w.getNode(object)
	}
	return object, err
}

// shortenBlock returns a block's bytes below the fork, and updates its summary.
func (r *rewind) shortenBlock(block *ref) (data []byte, _ error) {
	all, err := r.batches(*block)
	if len(all) == 0 {
		block.end = min(block.end, r.fork)
		return lostBlock(block.base, block.end), err
	}
	block.bytes = 0
	for _, b := range all {
		switch {
		case b.BaseOffset() >= r.fork:
			return data, nil
		case b.NextOffset() > r.fork:
			return nil, fmt.Errorf("the fork at offset %d lies inside a batch of %s", r.fork, block.key)
		case r.restored(*block): // as getBlock does
			b.SetTopic(r.writer.id.Topic)
			b.Stamp(b.BaseOffset(), 0, b.AppendTime(), b.AppendTimeType())
		}
		block.extend(summarize(b))
		data = append(data, b...)
	}
	return data, nil
}

func (r *rewind) restored(block ref) bool {
	return !strings.HasPrefix(block.key, r.writer.dataPrefix(r.writer.id))
}

// scanBack reads backwards from the fork until it knows where the unsure transactions begin.
// It also finds the pointer's epoch.
func (r *rewind) scanBack(list []ref) (done bool, err error) {
	for _, child := range slices.Backward(list) {
		var n *node
		if child.kind == kindBlock {
			done, err = r.scanBlock(child)
		} else if n, err = r.writer.getNode(child); err == nil {
			done, err = r.scanBack(n.children)
		}
		if done || err != nil {
			break
		}
	}
	return done, err
}

func (r *rewind) scanBlock(block ref) (done bool, _ error) {
	all, err := r.batches(block)
	for _, b := range slices.Backward(all) {
		if b.NextOffset() == r.fork && !r.restored(block) {
			r.ptr.epoch = b.LeaderEpoch()
		}
		producer, _, sequence := b.Producer()
		if !r.unsure[producer] || !b.Transactional() {
			continue
		}
		if !b.Control() {
			others := slices.DeleteFunc(r.root.open, func(t wire.AbortedTxn) bool { return t.Producer == producer })
			r.root.open = append(others, wire.AbortedTxn{Producer: producer, First: b.BaseOffset()})
		}
		r.unsure[producer] = !b.Control() && sequence != 0
	}
	maps.DeleteFunc(r.unsure, func(_ wire.ProducerID, unsure bool) bool { return !unsure })
	return len(r.unsure) == 0, err
}
