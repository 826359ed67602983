package clustersim

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// durability checks the flush modes of a standalone broker. Only a power cut or a failed
// fsync may lose records, only unflushed ones, and none with flush=sync.
type durability struct {
	c            *cluster
	crashAtStart bool // the next start is interrupted inside a disk operation
	syncFailed   bool // in this process, whether it has noticed or not

	flushed map[wire.PartitionID]commit // when a process last had the log open, with its leader epoch
	exposed map[wire.PartitionID][]exposure
}

// An exposure is a batch that was acknowledged under flush=interval, and is not flushed.
type exposure struct {
	end   wire.Offset
	bytes int64
	at    time.Duration
}

func newDurability(c *cluster) *durability {
	return &durability{c: c, flushed: map[wire.PartitionID]commit{}, exposed: map[wire.PartitionID][]exposure{}}
}

func (d *durability) beforeStart(n *node) {
	if d.crashAtStart && !d.c.healed {
		d.crashAtStart, n.diskFaulty = false, true
		n.fs.StopAfter(d.c.Rand("armed crash").IntN(120))
	}
}

func (d *durability) noteOp(op vfs.Op) {
	d.syncFailed = d.syncFailed || op.Kind == vfs.OpSync && errors.Is(op.Err, syscall.EIO)
}

// afterStart checks what recovery has kept. A clean start reads no log, so a write
// that was undone before the stop may still be unsynced.
func (d *durability) afterStart(p *process) {
	if logs := p.fs.Unsynced(".log"); len(logs) > 0 && !p.b.Clean() && !p.diskStopped() {
		d.c.Violate("the broker serves %v, which recovery has not synced", logs)
	}
	for _, r := range p.b.Set().Partitions() {
		if end, flushed := r.View().End, d.flushed[r.ID()].end; end < flushed {
			d.c.Violate("%s ends at %d after a restart, but was flushed up to %d", d.c.name(r.ID()), end, flushed)
		}
	}
}

// beforeCrash excuses the records that the end of the process may lose.
func (d *durability) beforeCrash(n *node, power bool) {
	if p := n.process; p != nil && p.ready {
		for _, r := range p.b.Set().Partitions() {
			d.flushed[r.ID()] = commit{r.View().Flushed, r.View().Epoch}
		}
	}
	for id, kept := range d.flushed {
		if t := d.c.image.TopicByID(id.Topic); (power || d.syncFailed) && t != nil && t.Config.Flush != coord.FlushSync {
			d.c.losses.elections[id] = append(d.c.losses.elections[id], loss{kept.epoch + 1, kept.end})
		}
	}
	d.syncFailed = false
	clear(d.exposed)
}

// acknowledging checks a produce response at the moment that the broker sends it: with
// flush=interval, the unflushed acknowledged records stay within the topic's bounds.
func (d *durability) acknowledging(p *process, req *wire.ProduceRequest, frame []byte) {
	var resp wire.ProduceResponse
	if p.dead || p.diskStopped() || rpc.DecodeResponse(frame, &resp, wire.APIProduce.MaxVersion()) != nil {
		return
	}
	for i, b := range req.Batches {
		id, r := wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()}, resp.Results[i]
		t, v := d.c.image.TopicByID(id.Topic), p.view(id)
		if r.Code == wire.CodeOK && r.Base >= 0 && t != nil && v != nil && t.Config.Flush == coord.FlushInterval {
			d.expose(id, &t.Config, v.Flushed, exposure{r.Base + wire.Offset(b.Count()), int64(len(b)), p.now().Mono})
		}
	}
}

func (d *durability) expose(id wire.PartitionID, limits *coord.TopicConfig, flushed wire.Offset, e exposure) {
	if e.end <= flushed || slices.ContainsFunc(d.exposed[id], func(old exposure) bool { return old.end == e.end }) {
		return
	}
	d.exposed[id] = append(slices.DeleteFunc(d.exposed[id], func(old exposure) bool { return old.end <= flushed }), e)
	var bytes int64
	for _, e := range d.exposed[id] {
		bytes += e.bytes
	}
	if age := e.at - d.exposed[id][0].at; bytes > limits.FlushBytes || age > limits.FlushInterval {
		d.c.Violate("%s: %d acknowledged bytes are unflushed, for up to %v; the bounds are %d and %v", d.c.name(id), bytes, age, limits.FlushBytes, limits.FlushInterval)
	}
}
