package fetch

import (
	"cmp"
	"fmt"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A fence is the point in a source partition at which its topic got more partitions;
// see wire.Growth. The copy starts a new leader epoch at the same offset, so that its
// groups keep keys in order too. The zero value is no fence.
type fence struct {
	from  int        // partitions before the growth
	epoch wire.Epoch // the source's first after it
}

// nextFence returns the oldest fence of the source that a local partition lacks.
func nextFence(image *coord.Image, id wire.PartitionID, source wire.TopicMeta) fence {
	local := image.TopicByID(id.Topic)
	if local == nil {
		return fence{}
	}
	for _, g := range source.Growths {
		switch from := len(g.Epochs); {
		case !local.NeedsFence(id.Partition, from):
		case int(id.Partition) < from:
			return fence{from, g.Epochs[id.Partition]}
		default:
			return fence{from: from}
		}
	}
	for _, g := range local.Growths { // after a failback, the two may have grown in other steps
		if from := len(g.Epochs); from < len(source.Partitions) && local.NeedsFence(id.Partition, from) {
			return fence{from: from}
		}
	}
	return fence{}
}

// cut removes from r the batches that follow the fence, except those that a copy with
// that end has already. It reports whether the copy is at the fence once it has the rest.
func (f fence) cut(r *wire.FetchResult, end wire.Offset) (reached bool) {
	if f.from == 0 || r.Code != wire.CodeOK || r.Epoch < f.epoch {
		return false
	}
	size := 0
	for b, err := range wire.Batches(r.Data) {
		if err == nil {
			_, err = wire.ParseHeader(b)
		}
		if err != nil {
			return false
		}
		if b.NextOffset() > end && b.LeaderEpoch() >= f.epoch {
			r.Data = r.Data[:size]
			return true
		}
		size, end = size+len(b), max(end, b.NextOffset())
	}
	return max(end, r.LogStart) == r.End
}

// copyFence asks for the leader epoch in which a partition continues. It first waits for the
// reconciler to add the source's new partitions.
func (r *Fetcher) copyFence(f fetched, done func(error)) {
	p := f.partition
	p.Drained, p.retryAt = false, r.Now().Mono+host.RetryDelay
	if local := r.Image().TopicByID(p.ID.Topic); r.Stopped || local == nil || len(local.States) <= p.fence.from {
		done(nil)
		return
	}
	if f.unconfirmed != nil {
		done(fmt.Errorf("the source has added partitions: %w", f.unconfirmed))
		return
	}
	r.GoCommit(r.Submit, coord.CopyFence{ID: p.ID, Epoch: p.epoch, From: int32(p.fence.from)}, done)
}

// confirmFences asks in one request about the fences that lie at the source's log ends,
// where another leader could still add older records. It sets fetched.unconfirmed.
func (r *Fetcher) confirmFences(to upstream.Route, all []fetched, done func()) {
	req, resp := &wire.MirrorFetchRequest{MaxBytes: 1, Registers: true}, new(wire.MirrorFetchResponse)
	var asked []*fetched
	for i := range all {
		if f := &all[i]; f.atFence && f.fence.epoch > 0 && max(f.next.end, f.result.LogStart) >= f.result.End {
			asked = append(asked, f)
			req.Partitions = append(req.Partitions, wire.EndProbe(f.sourceID(), f.result.Epoch, f.result.End)...)
		}
	}
	if len(asked) == 0 {
		done()
		return
	}
	r.Upstream.GoBuf(to, req, resp, func(frame *mem.Buf, err error) {
		if err == nil {
			err = checkEndProbes(resp, asked)
			frame.Release()
		}
		for _, f := range asked {
			f.unconfirmed = cmp.Or(err, f.unconfirmed)
		}
		done()
	})
}

func checkEndProbes(resp *wire.MirrorFetchResponse, asked []*fetched) error {
	results, buf, err := resp.Unpack()
	if err != nil {
		return err
	}
	defer buf.Release()
	if len(results) != len(asked) {
		return upstream.ErrOtherPartitions
	}
	for i, f := range asked {
		f.unconfirmed = wire.CheckEndProbe(results[i : i+1])
	}
	return nil
}
