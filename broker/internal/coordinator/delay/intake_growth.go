package delay

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/wire"
)

// Once partitions have been added, a key may have records in another partition than its tombstone. So tombstones go to
// all shards, and are repeated until those have taken the records before the growth. No step spans a growth, and
// each waits only for records before an earlier one, so the waits form no cycle.

// maxForwardWait is for how long due records wait while another shard fails or is silent.
const maxForwardWait = 10 * time.Second

var (
	errOldMetadata  = errors.New("the coordinator's metadata is behind, and may lack new partitions")
	errForwarding   = errors.New("a tombstone waits for another coordinator")
	errBeforeGrowth = errors.New("a tombstone waits for records from before partitions were added, perhaps behind an open transaction")
)

// grown reports whether partitions have been added to either topic.
func (r Route) grown(image *coord.Image) bool {
	source, target := image.TopicByID(r.Source.Topic), image.TopicByID(r.Target)
	return source != nil && target != nil && len(source.Growths)+len(target.Growths) > 0
}

// fences returns those of the last growth before the source's records of a leader epoch.
func (r Route) fences(image *coord.Image, epoch wire.Epoch) []wire.Epoch {
	if source := image.TopicByID(r.Source.Topic); source != nil {
		for _, g := range slices.Backward(source.Growths) {
			if g.Precedes(r.Source.Partition, epoch) {
				return g.Epochs
			}
		}
	}
	return nil
}

// forward sends the tombstones of the step that ends at until to all shards.
func (s *intakes) forward(in *intake, until wire.Offset, req brokerapi.CancelInShardRequest) {
	progress, sent := in.cancelling, s.m.shard.Now().Mono
	in.forwarding, progress.deadline = true, cmp.Or(progress.deadline, sent+maxForwardWait)
	in.setBlocked(cmp.Or(in.blocked, errForwarding), sent)
	s.m.c.CancelKeys(req, func(resp brokerapi.CancelInShardResponse, err error) {
		s.m.shard.Post(func() {
			now := s.m.shard.Now().Mono
			in.forwarding = false
			progress.add(resp.Found)
			if err == nil {
				progress.deadline = 0
			}
			if err == nil && resp.Behind {
				err = errBeforeGrowth
			}
			in.setBlocked(err, now)
			s.setBehind(in, true)
			if err != nil {
				in.retryAt = now + maxRetryPause
			} else if !resp.More {
				progress.until = until
			}
			s.timer.Reset(0)
		})
	})
}

// untakenEpoch returns the least leader epoch that the records from an offset on can have, given a fetch from there.
func untakenEpoch(from wire.Offset, r *wire.FetchResult) wire.Epoch {
	switch {
	case len(r.Data) >= wire.HeaderSize:
		return wire.Batch(r.Data).LeaderEpoch()
	case from >= r.End:
		return r.Epoch
	}
	return wire.NoEpoch
}

// A contest keeps newly taken records of a target pending until another shard has repeated its tombstones.
type contest struct {
	firstSerial int64
	until       time.Duration
}

// stalled reports whether the intake is blocked by more than the usual wait for its own tombstones.
func (in *intake) stalled(now time.Duration) bool {
	if in.blocked == errForwarding || in.blocked == errBeforeGrowth {
		return in.cancelling.overdue(now)
	}
	return in.blocked != nil
}

// overdue reports whether another shard has failed or been silent for too long. c may be nil.
func (c *stepCancellation) overdue(now time.Duration) bool {
	return c != nil && c.deadline != 0 && now > c.deadline
}

// behindFences reports whether the shard has yet to take records that precede req.Fences. It fails if it cannot take them now.
func (s *intakes) behindFences(req *brokerapi.CancelInShardRequest) (behind bool, err error) {
	m, now := s.m, s.m.shard.Now().Mono
	if len(req.Fences) == 0 {
		return false, nil
	}
	image := m.c.config.Topics.Image()
	source := image.Topic(req.Via)
	for _, r := range m.c.config.Topics.Routes(m.shard.Partition()) {
		n := r.Source.Partition
		if source == nil || r.Source.Topic != source.ID || r.Target != req.Topic || n == req.Partition || int(n) >= len(req.Fences) {
			continue
		}
		in := s.all[r]
		if in != nil && max(in.stored.epoch, in.untakenEpoch) >= req.Fences[n] {
			continue
		}
		if in != nil && in.fetch != nil && in.fetch.resting {
			s.wake()
		}
		t := m.target(r.TargetPartition())
		if now >= t.contest.until {
			t.contest.firstSerial = int64(m.nextOffset()) * wire.MaxScheduleRecords
		}
		behind, t.contest.until = true, now+2*maxIntakeSilence
		if leader, _ := m.c.config.Leader(r.Source); leader == wire.NoNode || in != nil && in.stalled(now) {
			err = wire.Errorf(wire.CodeBusy, "%s/%d is blocked, and may hold records that a tombstone cancels", req.Via, n)
		}
	}
	return behind, err
}
