package dataplane

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// bothTiers implements dedup.Log.
type bothTiers struct{ *Plane }

func (d bothTiers) Read(dst []byte, p *repl.Partition, v *repl.View, from, bound wire.Offset, maxBytes int) ([]byte, []wire.AbortedTxn, error) {
	batches, next, err := internaltopic.AppendBatches(dst, v.Log, from, bound, maxBytes)
	if err == nil {
		return batches, v.Log.Aborted(nil, from, next), nil
	}
	if !d.tiered(p.ID().Topic) || !errors.Is(err, wire.CodeOutOfRange) && !d.hasRemoteCopy(p, from, err) {
		return dst, nil, err
	}
	found, _, _, aborted, err := d.Remote.Read(p.ID(), from, bound, maxBytes)
	if found.Len == 0 {
		return dst, nil, cmp.Or(err, fmt.Errorf("tiered storage has no batch at offset %d", from))
	}
	defer found.Done()
	batches = slices.Grow(dst, int(found.Len))[:len(dst)+int(found.Len)]
	_, err = found.R.ReadAt(batches[len(dst):], found.Off)
	return batches, aborted, err
}

func (d bothTiers) FindAppendTime(p *repl.Partition, v *repl.View, wall int64, bound wire.Offset) (wire.Offset, error) {
	offset, _, err := d.findTime(p.ID(), v, storage.AppendTime, wall, bound)
	if offset < 0 {
		offset = bound
	}
	return offset, err
}

// Submit is Partition.Submit for writes that Transactional has taken.
func (d *Plane) Submit(p *repl.Partition, writes []repl.Write) {
	if !d.Dedup.Take(d.Image().TopicByID(p.ID().Topic), p, writes, nil) {
		p.Submit(writes)
	}
}
