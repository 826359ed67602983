package tier

import (
	"fmt"
	"sort"
	"strings"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A block is downloaded batches whose CRCs have been checked.
type block struct {
	buf    *mem.Buf
	bounds []batchBound // where each batch begins, then where the last ends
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
	data, err := buf.B, t.getInto(r, buf.B)
	if err != nil {
		buf.Release()
		return nil, err
	}
	restored := !strings.HasPrefix(r.key, t.dataPrefix(id))
	k, owner := &block{buf: buf}, id
	for at := (batchBound{offset: r.base}); at.offset < r.end; {
		b, bad := wire.ParseHeader(data[at.pos:])
		if bad == nil && restored && at.pos == 0 && strings.Contains(r.key, fmt.Sprintf("-%d/", b.Topic())) {
			owner.Topic = b.Topic()
		}
		lost := bad != nil || b.BaseOffset() != at.offset || b.NextOffset() > r.end || b.Topic() != owner.Topic || b.Partition() != owner.Partition
		if at.damaged = lost || b.Verify() != nil; at.damaged {
			err = fmt.Errorf("%s at byte %d: %w batch", r.key, r.pos+int64(at.pos), wire.ErrCorrupt)
		}
		if k.bounds = append(k.bounds, at); lost {
			break
		}
		if restored { // the old cluster's leader epochs mean nothing here
			b.SetTopic(id.Topic)
			b.Stamp(at.offset, 0, b.AppendTime(), b.AppendTimeType())
		}
		at = batchBound{offset: b.NextOffset(), pos: at.pos + int32(len(b))}
	}
	k.bounds = append(k.bounds, batchBound{offset: r.end, pos: int32(len(data))})
	return k, err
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
