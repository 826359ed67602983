package dataplane

import (
	"slices"
	"sync"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

const (
	// maxInspected bounds the batches that one question reads. Tiered storage is read only
	// within as many offsets of its end, so a group that is far behind causes no download.
	maxInspected = 16
	// maxOutlines bounds an outlineCache.
	maxOutlines = 1 << 17
	// maxSkipped bounds the batches that one call of SkipRemoteGaps passes.
	maxSkipped = 1 << 12
)

// An outline is what a batch's header says about its offsets.
type outline struct {
	next       wire.Offset
	epoch      wire.Epoch
	hasRecords bool // from a producer
	isFork     bool
	aborted    bool // set only for a remote batch
}

// An outlineCache holds outlines from tiered storage. Lag is sampled every few seconds,
// and an idle group would have the same block downloaded each time.
type outlineCache struct {
	mu      sync.Mutex
	entries map[outlineKey]outline
}

type outlineKey struct {
	id     wire.PartitionID
	leader wire.Epoch
	offset wire.Offset
}

func (c *outlineCache) get(key outlineKey) (outline, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, ok := c.entries[key]
	return o, ok
}

func (c *outlineCache) add(key outlineKey, o outline) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) >= maxOutlines {
		c.entries = map[outlineKey]outline{}
	}
	c.entries[key] = o
}

// readOutline closes batch.
func readOutline(batch wire.FileRange, aborted []wire.AbortedTxn) (outline, error) {
	if batch.Len == 0 {
		return outline{}, wire.CodeOffsetNotAvailable
	}
	defer closeRange(&batch)
	header := make([]byte, wire.HeaderSize)
	if n, _ := batch.R.ReadAt(header, batch.Off); n < len(header) {
		return outline{}, wire.CodeStorageError
	}
	b, err := wire.ParseHeader(header)
	if err != nil {
		return outline{}, wire.CodeCorrupt
	}
	return outline{
		next: b.NextOffset(), epoch: b.LeaderEpoch(),
		hasRecords: b.Count() > 0 && !b.Control(), isFork: b.Control() && !b.Transactional(),
		aborted: b.Transactional() && slices.ContainsFunc(aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }),
	}, nil
}

// outlineAt describes the committed batch at an offset. It may wait for the disk, or return a pendingRead.
func (d *Plane) outlineAt(id wire.PartitionID, v *repl.View, at wire.Offset) (outline, error) {
	if at >= v.Log.Start() {
		r, err := v.Log.Find(at, v.Bound(), 1)
		if err != nil {
			return outline{}, err
		}
		return readOutline(r.FileRange, nil)
	}
	if !d.tiered(id.Topic) || v.Log.Start()-at > maxInspected {
		return outline{}, wire.CodeOffsetNotAvailable
	}
	return d.remoteOutline(id, v, at)
}

func (d *Plane) remoteOutline(id wire.PartitionID, v *repl.View, at wire.Offset) (outline, error) {
	key := outlineKey{id, v.Epoch, at}
	if o, ok := d.outlines.get(key); ok {
		return o, nil
	}
	batch, _, _, aborted, err := d.Remote.Read(id, at, v.Bound(), 1)
	if err != nil {
		return outline{}, err
	}
	o, err := readOutline(batch, aborted)
	if err == nil {
		d.outlines.add(key, o)
	}
	return o, err
}

// findPastFork answers a wire.PastFork query.
func (d *Plane) findPastFork(id wire.PartitionID, v *repl.View, at, bound wire.Offset, r *wire.OffsetResult) error {
	r.Offset = -1
	for n := 0; n < maxInspected && v.Start <= at && at < bound; n++ {
		o, err := d.outlineAt(id, v, at)
		if err != nil || o.hasRecords {
			return err
		}
		if o.isFork {
			r.Offset, r.Time = o.next, int64(o.epoch)
		}
		at = o.next
	}
	return nil
}

// RemoteGaps counts the offsets from one in tiered storage up to v's local log that are known to
// hold no record. It never waits: it starts the downloads from which a later call knows more.
func (d *Plane) RemoteGaps(id wire.PartitionID, v *repl.View, from wire.Offset) (offsets int64) {
	for end := v.Log.Start(); from < end; {
		o, err := d.outlineAt(id, v, from)
		if err != nil {
			break
		}
		if !o.hasRecords {
			offsets += int64(min(o.next, end) - from)
		}
		from = o.next
	}
	return offsets
}

// SkipRemoteGaps returns from, advanced past the remote offsets that are known to hold no record or
// only aborted ones. With far, it also starts downloads beyond maxInspected; a later call uses them.
func (d *Plane) SkipRemoteGaps(id wire.PartitionID, v *repl.View, from wire.Offset, far bool) wire.Offset {
	if !d.tiered(id.Topic) || !far && v.Log.Start()-from > maxInspected {
		return from
	}
	for n := 0; n < maxSkipped && from < v.Log.Start(); n++ {
		o, err := d.remoteOutline(id, v, from)
		if err != nil || o.hasRecords && !o.aborted {
			break
		}
		from = min(o.next, v.Log.Start())
	}
	return from
}
