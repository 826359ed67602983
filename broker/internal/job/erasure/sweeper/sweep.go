package sweeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A sweep is one search for the retries and dead letters of some erasures' records.
type sweep struct {
	*erasure.Service
	client   *client.Client
	erasures []*sweptErasure
	topics   []string
	origins  map[origin]original
}

type sweptErasure struct {
	erased.Header
	found bool
	parts []erased.Part // to add
	notes []coord.Op
}

// An origin is what a copy says of its original.
type origin struct {
	client.TopicPartition
	offset wire.Offset
	time   int64
}

// An original is an erased record.
type original struct {
	erasure   *sweptErasure
	notBefore int64 // see erased.MayBeCopy
}

func newSweep(s *erasure.Service, c *client.Client, headers []erased.Header) *sweep {
	w := &sweep{Service: s, client: c, origins: map[origin]original{}}
	for _, h := range headers {
		e := &sweptErasure{Header: h}
		w.erasures, w.topics = append(w.erasures, e), append(w.topics, h.Topics...)
		for p := range erased.Parts(s.Node.Image(), h.ID) {
			if !slices.Contains(h.Topics, p.Topic) {
				continue
			}
			var created int64
			if t := s.Node.Image().TopicByID(p.Partition.Topic); t != nil {
				created = t.Created
			}
			for _, r := range p.Records() {
				key, o := origin{client.TopicPartition{Topic: p.Topic, Partition: p.Partition.Partition}, r.Offset, r.Time}, original{e, min(r.AppendTime, created)}
				if known, found := w.origins[key]; !found || o.notBefore < known.notBefore {
					w.origins[key] = o
				}
			}
		}
	}
	w.topics = slices.Compact(slices.Sorted(slices.Values(w.topics)))
	return w
}

// owner returns the erasure of a copy's original, or nil.
func (w *sweep) owner(topic string, partition int32, offset wire.Offset, time, arrived int64) *sweptErasure {
	if o := w.origins[origin{client.TopicPartition{Topic: topic, Partition: partition}, offset, time}]; erased.MayBeCopy(arrived, o.notBefore) {
		return o.erasure
	}
	return nil
}

// run follows the way that copies travel, so that one which moves on meanwhile is met later.
func (w *sweep) run(ctx context.Context) error {
	image := w.Node.Image()
	for _, e := range w.erasures {
		for _, t := range w.Copies(image, e.Topics) {
			if t.Trashed() {
				e.notes = append(e.notes, erased.NoteOp(e.ID, wire.ErasureStatement{State: wire.ErasureRemains, Subject: t.Name,
					Detail: "it may have copies, and was in the trash; purge it, or erase again after an undelete"}))
			}
		}
	}
	copies := slices.DeleteFunc(w.Copies(image, w.topics), (*coord.Topic).Trashed)
	for _, kind := range []func(string) bool{wire.IsRetryTopic, wire.IsDeadLetterTopic} {
		for _, t := range copies {
			if !kind(t.Name) || len(w.origins) == 0 {
				continue
			}
			if err := w.sweepTopic(ctx, t); err != nil {
				return fmt.Errorf("%s: %w", t.Name, err)
			}
		}
	}
	if !slices.ContainsFunc(w.erasures, (*sweptErasure).needsRemnants) {
		return nil
	}
	remnants, err := w.remnants(ctx, copies)
	for _, e := range w.erasures {
		for _, p := range remnants {
			if p.Erasure = e.ID; e.needsRemnants() {
				e.parts = append(e.parts, p)
			}
		}
	}
	return err
}

func (e *sweptErasure) needsRemnants() bool { return e.found || e.Phase == erased.Submitted }

// A storedCopies lists an erasure's copies in one topic by partition.
type storedCopies map[*sweptErasure]map[int32][]wire.ErasedRecord

func (w *sweep) sweepTopic(ctx context.Context, t *coord.Topic) error {
	stored, err := w.search(ctx, t)
	if err == nil && len(stored) > 0 && wire.IsDeadLetterTopic(t.Name) && t.Config.Mirror == coord.MirrorNone { // a copy or a sealed topic takes no writes
		if err = w.discard(ctx, t); err == nil {
			stored, err = w.search(ctx, t) // for those of aborted transactions
		}
	}
	if err != nil {
		return err
	}
	for e, partitions := range stored {
		for _, n := range slices.Sorted(maps.Keys(partitions)) {
			like := erased.Part{Erasure: e.ID, Partition: wire.PartitionID{Topic: t.ID, Partition: n}, Topic: t.Name}
			e.parts = append(e.parts, erased.NewParts(like, wire.SortErased(partitions[n]))...)
		}
	}
	return nil
}

// search cancels the copies that are pending for a topic, and returns the stored ones.
func (w *sweep) search(ctx context.Context, t *coord.Topic) (storedCopies, error) {
	stored, pending := storedCopies{}, map[*sweptErasure][]wire.DelayID{}
	err := w.client.Operator().SearchTopic(ctx, t.Name, func(r *client.FoundRecord) error {
		e := w.owner(r.Topic, r.Partition, r.Offset, r.Time, r.Arrived)
		switch {
		case e == nil:
			return nil
		case r.Delay != nil:
			pending[e] = append(pending[e], *r.Delay)
		case stored[e] == nil:
			stored[e] = map[int32][]wire.ErasedRecord{r.In.Partition: {r.Stored}}
		default:
			stored[e][r.In.Partition] = append(stored[e][r.In.Partition], r.Stored)
		}
		e.found = true
		return nil
	})
	for e, ids := range pending {
		if err == nil {
			var cancelled int64
			cancelled, err = delaysearch.CancelAll(ids, func(id wire.DelayID) error { return w.client.CancelDelay(ctx, id) })
			e.Cancelled += cancelled
		}
	}
	return stored, err
}

var errHeld = errors.New("it is on hold; the erasure continues when that ends")

// discard removes letters as a user does, so that a strict queue lets their keys go on.
func (w *sweep) discard(ctx context.Context, t *coord.Topic) error {
	if t.Config.Held() {
		return errHeld
	}
	selected := map[[2]wire.Offset]*sweptErasure{}  // a filter may see a letter twice
	group := t.Name[len(wire.DeadLetterTopic("")):] // or one that has the same topic
	_, err := w.client.Redrive(ctx, group, client.RedriveOptions{Discard: true, Filter: func(l *client.DeadLetter) bool {
		e := w.owner(l.Topic, l.Partition, l.Offset, l.Time, l.StoredAt)
		if e != nil {
			selected[[2]wire.Offset{l.Position, l.Offset}] = e
		}
		return e != nil
	}})
	for _, e := range selected {
		if err == nil {
			e.Discarded++
		}
	}
	return err
}

// remnants returns the parts that remove what no search can see: the trimmed records
// of the topics with copies, and the delivered and cancelled records in the pages of delays.
func (w *sweep) remnants(ctx context.Context, copies []*coord.Topic) (parts []erased.Part, _ error) {
	image := w.Node.Image()
	var targets []wire.TopicID
	for _, name := range w.topics {
		if t := image.AnyTopic(name); t != nil {
			targets = append(targets, t.ID)
		}
	}
	for _, t := range copies {
		targets = append(targets, t.ID)
		position := client.Start()
		if t.Config.DelayTarget != "" { // its records are on their way out
			position = client.End()
		}
		found, err := w.client.Offsets(ctx, t.Name, position)
		if err != nil {
			return nil, err
		}
		for n, f := range found {
			if f.Offset > 0 {
				parts = append(parts, erased.Part{Partition: wire.PartitionID{Topic: t.ID, Partition: int32(n)}, Topic: t.Name, PurgeTo: f.Offset})
			}
		}
	}
	shards := image.TopicByID(coord.DelaysTopic)
	for n := 0; shards != nil && n < len(shards.States); n++ {
		id := wire.PartitionID{Topic: shards.ID, Partition: int32(n)}
		end, err := w.scrubDelays(ctx, id, targets)
		if err != nil {
			return nil, fmt.Errorf("delay coordinator %d: %w", n, err)
		}
		if end > 0 {
			parts = append(parts, erased.Part{Partition: id, Topic: shards.Name, CompactTo: end})
		}
	}
	return parts, nil
}

// scrubDelays has a shard replace its pages that hold spent records, and returns the offset below which those pages lie.
func (w *sweep) scrubDelays(ctx context.Context, shard wire.PartitionID, targets []wire.TopicID) (wire.Offset, error) {
	req := &peer.ScrubDelaysRequest{Shard: shard.Partition, Topics: targets, Before: -1}
	for {
		resp, leader := new(peer.ScrubDelaysResponse), w.Node.Image().Partition(shard)
		if leader == nil || leader.Leader == wire.NoNode {
			return 0, wire.CodeOffline
		}
		_, err := task.Block(ctx, nil, wire.CodeTimeout, task.NoValue(func(done func(error)) { w.Node.Net().Call(leader.Leader, peernet.Service, req, resp, done) }))
		if err != nil || !resp.More {
			return resp.End, err
		}
		req.Before = resp.Before
	}
}
