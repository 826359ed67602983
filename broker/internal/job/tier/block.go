package tier

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"sort"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A block is downloaded batches whose CRCs have been checked.
type block struct {
	buf    *mem.Buf
	bounds []batchBound // where each batch begins, then where the last ends

	maxBatchBytes int64 // of a part, including the batch that did not fit
}

// retain and release count the references to the buffer. k may be nil.
func (k *block) retain() {
	if k != nil {
		k.buf.Retain()
	}
}

func (k *block) release() {
	if k != nil {
		k.buf.Release()
	}
}

type batchBound struct {
	offset  wire.Offset
	pos     int32
	damaged bool // up to the next bound
}

// getBlock downloads a block. If some batches are damaged it returns both the
// block and an error.
func (t *Tier) getBlock(id wire.PartitionID, r ref) (*block, error) {
	buf := t.buffers.Get(int(r.size))
	err := t.getInto(r, buf.B)
	if err != nil && !errors.Is(err, objstore.ErrAltered) { // the authentic batches are still served
		buf.Release()
		return nil, err
	}
	return t.checkBlock(id, r, buf, err)
}

// getPart downloads the batches that end within the first limit bytes of r, which may be none. head has
// bytes of r that are known. If anything is wrong with the batches, it leaves the matter to getBlock.
func (t *Tier) getPart(id wire.PartitionID, r ref, head []byte, limit int64) (*block, error) {
	size := min(limit, r.size)
	buf, missing := t.buffers.Get(int(size)), r
	known := int64(copy(buf.B, head))
	missing.pos, missing.size = r.pos+known, size-known
	var err error
	if missing.size > 0 {
		err = t.getInto(missing, buf.B[known:])
	}
	if err != nil && !errors.Is(err, objstore.ErrAltered) {
		buf.Release()
		return nil, err
	}
	part, last := r, int64(0) // bytes of a batch
	for part.size, part.end = 0, r.base; part.size+wire.HeaderSize <= size; {
		b := wire.Batch(buf.B[part.size:])
		last = max(int64(b.Len()), wire.HeaderSize)
		if part.size+last > size {
			break
		}
		part.size, part.end = part.size+last, b.NextOffset()
	}
	if err != nil || part.end < r.base || part.end > r.end || (part.end == r.end) != (part.size == r.size) || size == r.size && part.size < size {
		buf.Release()
		return t.getBlock(id, r)
	}
	k, err := t.checkBlock(id, part, buf, nil)
	if err != nil {
		k.release()
		return t.getBlock(id, r)
	}
	k.maxBatchBytes = max(k.maxBatchBytes, last)
	return k, nil
}

// remainder returns the start of the batch that has not fitted into a part.
func (k *block) remainder() []byte { return k.buf.B[k.bounds[len(k.bounds)-1].pos:] }

func bufferSize(bytes int64) int64 { return 1 << bits.Len64(uint64(bytes-1)) }

func (k *block) end() wire.Offset { return k.bounds[len(k.bounds)-1].offset }

// position returns where the batch at an offset begins, which find has returned.
func (k *block) position(at wire.Offset) int64 {
	return int64(k.bounds[sort.Search(len(k.bounds), func(i int) bool { return k.bounds[i].offset >= at })].pos)
}

// checkBlock finds the batches in a download that has ended with err.
func (t *Tier) checkBlock(id wire.PartitionID, r ref, buf *mem.Buf, err error) (*block, error) {
	data := buf.B[:r.size]
	restored := !strings.HasPrefix(r.key, t.dataPrefix(id))
	belongs := func(b wire.Batch) bool {
		ofTopic := b.Topic() == id.Topic || restored && strings.Contains(r.key, fmt.Sprintf("-%d/", b.Topic()))
		return ofTopic && b.Partition() == id.Partition && b.NextOffset() <= r.end
	}
	k := &block{buf: buf}
	for at := (batchBound{offset: r.base}); at.offset < r.end; {
		b, bad := wire.ParseHeader(data[at.pos:])
		lost := bad != nil || b.BaseOffset() != at.offset || !belongs(b)
		if at.damaged = lost || b.Verify() != nil; at.damaged && !errors.Is(err, objstore.ErrAltered) {
			err = fmt.Errorf("%s at byte %d: %w batch", r.key, r.pos+int64(at.pos), wire.ErrCorrupt)
		}
		if k.bounds = append(k.bounds, at); lost {
			at = resync(data, at, r.end, belongs)
			continue
		}
		if restored { // the old cluster's leader epochs mean nothing here
			b.SetTopic(id.Topic)
			b.Stamp(at.offset, 0, b.AppendTime(), b.AppendTimeType())
		}
		k.maxBatchBytes = max(k.maxBatchBytes, int64(len(b)))
		at = batchBound{offset: b.NextOffset(), pos: at.pos + int32(len(b))}
	}
	k.bounds = append(k.bounds, batchBound{offset: r.end, pos: int32(len(data))})
	return k, err
}

// resync returns the first intact batch of data after a damaged header, or else a bound at end.
func resync(data []byte, damaged batchBound, end wire.Offset, belongs func(wire.Batch) bool) batchBound {
	for pos := int(damaged.pos) + 1; pos < len(data); pos++ {
		skip := bytes.Index(data[pos:], []byte(wire.Magic))
		if skip < 0 {
			break
		}
		pos += skip
		b, err := wire.ParseHeader(data[pos:])
		if err == nil && b.BaseOffset() > damaged.offset && belongs(b) && b.Verify() == nil {
			return batchBound{offset: b.BaseOffset(), pos: int32(pos)}
		}
	}
	return batchBound{offset: end}
}

// find is like storage.View.Find for an offset within the block.
func (k *block) find(from, bound wire.Offset, maxBytes int) (batches []byte, next wire.Offset, err error) {
	i := sort.Search(len(k.bounds), func(i int) bool { return k.bounds[i].offset > from }) - 1
	first, j := k.bounds[i], i
	if first.damaged {
		return nil, from, &storage.CorruptRange{From: first.offset, To: k.bounds[i+1].offset}
	}
	for _, end := range k.bounds[i+1:] {
		if k.bounds[j].damaged || end.offset > bound || j > i && int(end.pos-first.pos) > maxBytes {
			break
		}
		j++
	}
	return k.buf.B[first.pos:k.bounds[j].pos], max(from, k.bounds[j].offset), nil
}
