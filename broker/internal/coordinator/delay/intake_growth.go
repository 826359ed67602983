package delay

import (
	"cmp"
	"errors"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Once partitions have been added, a key may have records in another partition than its tombstone. So tombstones go to
// all shards, which keep them for the records that they have yet to take (intake_kept.go). Due records wait for the
// partitions that are behind (intake_survey.go).

// maxForwardWait is for how long due records wait while another shard fails or is silent.
const maxForwardWait = 10 * time.Second

// forwardingWait limits a long poll, since a step whose tombstones are forwarded may need the next fetch from that broker.
const forwardingWait = 20 * time.Millisecond

var (
	errOldMetadata = errors.New("the coordinator's metadata is behind, and may lack new partitions")
	errForwarding  = errors.New("a tombstone waits for another coordinator")
	errKeptFull    = errors.New("a tombstone waits for another partition that is far behind, perhaps for an open transaction")
)

func errSourceBlocked(via string, r Route) error {
	return wire.Errorf(wire.CodeBusy, "%s/%d is blocked, and may hold records that a tombstone cancels", via, r.Source.Partition)
}

// grown reports whether partitions have been added to either topic.
func (r Route) grown(image *coord.Image) bool {
	source, target := image.TopicByID(r.Source.Topic), image.TopicByID(r.Target)
	return source != nil && target != nil && len(source.Growths)+len(target.Growths) > 0
}

// A feed is all the routes of a delay topic.
type feed struct {
	source, target wire.TopicID
	partitions     int32
}

// grownFeed returns the feed of a delay topic if that or its target has grown, and else the zero value.
func (s *intakes) grownFeed(via string, target wire.TopicID) feed {
	if via == "" || s.m.c.config.Topics == nil {
		return feed{}
	}
	image := s.m.c.config.Topics.Image()
	source := image.Topic(via)
	if source == nil || !(Route{wire.PartitionID{Topic: source.ID}, target}).grown(image) {
		return feed{}
	}
	return feed{source.ID, target, int32(min(len(source.States), len(image.TopicByID(target).States)))}
}

// routesOf returns this shard's part of f, with the partitions that its own metadata still lacks.
func (s *intakes) routesOf(f feed) (routes []Route) {
	r := Route{wire.PartitionID{Topic: f.source}, f.target}
	if f.partitions == 0 || !s.m.c.config.Topics.Current(r) {
		return nil
	}
	for r.Source.Partition = range f.partitions {
		if s.m.c.Shard(r.TargetPartition()) == s.m.shard.Partition() {
			routes = append(routes, r)
		}
	}
	return routes
}

// forward sends the tombstones of the step that ends at until to all shards.
func (s *intakes) forward(in *intake, until wire.Offset, req peer.CancelInShardRequest) {
	progress, sent := in.cancelling, s.m.shard.Now().Mono
	in.forwarding, progress.deadline = true, cmp.Or(progress.deadline, sent+maxForwardWait)
	in.setBlocked(cmp.Or(in.blocked, errForwarding), sent)
	s.forwards++
	s.m.c.CancelKeys(req, func(resp peer.CancelInShardResponse, err error) {
		s.m.shard.Post(func() {
			now := s.m.shard.Now().Mono
			in.forwarding = false
			s.forwards--
			progress.add(resp.Found)
			if err == nil {
				progress.deadline = 0
			}
			if err == nil && resp.Behind {
				err = errKeptFull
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

// failing reports whether in, which may be nil, cannot take records or does not know whether there are any.
func (s *intakes) failing(in *intake) bool {
	now := s.m.shard.Now().Mono
	if in == nil || !in.heard || in.stalled(now) || s.outdated(in.Source, in.heardEpoch) {
		return true
	}
	leader, _ := s.m.c.config.Leader(in.Source)
	return leader == wire.NoNode || in.lag > 0 && now > in.heardAt+intakeTimeout
}

// outdated reports whether a source has had an election since a leader epoch.
func (s *intakes) outdated(source wire.PartitionID, epoch wire.Epoch) bool {
	p := s.m.c.config.Topics.Image().Partition(source)
	return p != nil && epoch < p.LeaderEpoch
}

// hear notes the response to a poll's fetch from an offset, after its records were taken or refused.
func (s *intakes) hear(in *intake, turn int, from wire.Offset, r *wire.FetchResult) {
	in.heard, in.heardEpoch, in.heardAt = r.Code == wire.CodeOK, r.Epoch, s.m.shard.Now().Mono
	if in.heard && len(s.kept.batches) > 0 && !s.outdated(in.Source, r.Epoch) && s.confirmEnd(in, r) {
		in.pursue(goal{turn, r.End}, max(from, in.stored.offset))
	}
}

// An endCheck finds out, once for each leader of a source, that no later one can commit older records after its log.
type endCheck struct {
	epoch            wire.Epoch // the last that is confirmed
	inFlight, failed bool
}

// confirmEnd reports whether r's leader has been checked, and otherwise asks it for the next poll.
func (s *intakes) confirmEnd(in *intake, r *wire.FetchResult) bool {
	epoch, config := r.Epoch, &s.m.c.config
	leader, _ := config.Leader(in.Source)
	if epoch <= in.end.epoch || in.end.inFlight || leader == wire.NoNode {
		return epoch <= in.end.epoch
	}
	in.end.inFlight = true
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1, Partitions: wire.EndProbe(in.Source, epoch, r.End)}
	resp := new(wire.FetchResponse)
	config.Net.Call(leader, peernet.Service, req, resp, func(err error) {
		confirmed := err == nil && wire.CheckEndProbe(resp.Partitions) == nil
		s.m.shard.Post(func() {
			in.end.inFlight, in.end.failed = false, !confirmed
			if confirmed {
				in.end.epoch = epoch
			}
		})
	})
	return false
}

// stalled reports whether the intake is blocked by more than the usual wait for its own tombstones.
func (in *intake) stalled(now time.Duration) bool {
	if in.blocked == errForwarding || in.blocked == errKeptFull {
		return in.cancelling.overdue(now)
	}
	return in.blocked != nil
}

// overdue reports whether another shard has failed or been silent for too long. c may be nil.
func (c *stepCancellation) overdue(now time.Duration) bool {
	return c != nil && c.deadline != 0 && now > c.deadline
}
