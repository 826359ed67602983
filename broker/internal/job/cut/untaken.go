package cut

import (
	"math"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const scanLifetime = 10 * time.Minute // without a cut that uses it

// A scan is the tombstones in [from, next) of a delay topic's partition, as its leader of one epoch has them.
type scan struct {
	delay.TombstoneScan
	epoch      wire.Epoch
	from, next wire.Offset
	used       time.Duration
}

// noteUntaken adds the records that a delay topic led here had at the cut, and its coordinator had not taken.
func (h *share) noteUntaken(co *task.Coro, b delay.Backlog) error {
	p := h.byID[b.Source]
	if p == nil || p.failed || !h.topics.Has(b.Target) || max(b.From, p.at.Start) >= p.at.End || mem.Mutant("cut ignores delay topics") {
		return nil
	}
	b.From = max(b.From, p.at.Start)
	untaken, err := h.readBacklog(co, p, b)
	for _, keys := range untaken.Cancelled {
		req := peer.CancelInShardRequest{Keys: keys, Via: b.Writer.Via, Partition: b.Source.Partition, Below: b.FirstSerial, Grown: b.Grown}
		h.parts = append(h.parts, &CancelPart{Header{Topic: b.Target}, req, 0})
	}
	for _, records := range untaken.Records {
		h.parts = append(h.parts, &UntakenPart{Header{Topic: b.Target}, b.Source.Partition, records})
	}
	return err
}

// noteKept adds the tombstones that a shard keeps for the untaken records of other partitions than theirs.
func (h *share) noteKept(shard int32, kept []delay.Forwarded) {
	for _, f := range kept {
		req := peer.CancelInShardRequest{Keys: f.Keys, Via: f.Via, Partition: f.Source.Partition, Below: math.MinInt64 + delay.MoveShift, Grown: true}
		h.parts = append(h.parts, &CancelPart{Header{Topic: f.Target}, req, shard})
	}
}

// reader returns a function that reads p from *next to its end at the cut.
func (h *share) reader(p *partition, next *wire.Offset) func() ([]byte, error) {
	log := internaltopic.Replicas{ID: p.id.Topic, Set: h.s.Node.Set()}
	return func() (data []byte, err error) {
		if *next < p.at.End {
			data, *next, err = log.Read(p.id.Partition, *next, p.at.End, 1<<20)
		}
		return data, err
	}
}

func (h *share) onDisk(co *task.Coro, f func() (delay.Untaken, error)) (delay.Untaken, error) {
	return task.Await(co, func(done func(delay.Untaken, error)) {
		h.s.disk.Submit(func() { done(f()) }, func() { done(delay.Untaken{}, task.ErrPanic) })
	})
}

// readBacklog leaves in the source the records that are denied, and too many for a sealed target, since a planned
// promotion waits for this cut. Their tombstones still concern the pending records.
func (h *share) readBacklog(co *task.Coro, p *partition, b delay.Backlog) (delay.Untaken, error) {
	if !b.Denied {
		next := b.From
		untaken, err := h.onDisk(co, func() (delay.Untaken, error) { return h.s.delays().Untaken(b, h.reader(p, &next)) })
		if err != delay.ErrBacklog || !b.Sealed {
			return untaken, err
		}
	}
	s := h.s.scans[p.id]
	delete(h.s.scans, p.id) // another cut must not use it meanwhile
	if s == nil || s.epoch != p.epoch || s.from != b.From || s.next > p.at.End {
		s = &scan{epoch: p.epoch, from: b.From, next: b.From}
	}
	untaken, err := h.onDisk(co, func() (delay.Untaken, error) { return s.Read(b, h.reader(p, &s.next)) })
	continues := err == nil || err == delay.ErrBacklog || err == delay.ErrTombstones
	if other := h.s.scans[p.id]; continues && (other == nil || other.next < s.next) {
		s.used, h.s.scans[p.id] = h.began, s
	}
	return untaken, err
}
