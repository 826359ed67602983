package delay

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// maxIntakeSilence is for how long due records wait for an intake that is behind and makes no progress.
const maxIntakeSilence = time.Second

// maxForwardWait is for how long they wait while another shard fails to take its tombstones.
const maxForwardWait = 10 * time.Second

// errUnfinished ends a step that is fetched again once its cancellations have advanced.
var errUnfinished = errors.New("cancellations are under way")

// grown reports whether partitions have been added to either topic, so that a key may have changed its own.
func (r Route) grown(image *coord.Image) bool {
	source, target := image.TopicByID(r.Source.Topic), image.TopicByID(r.Target)
	return source != nil && target != nil && len(source.Growths)+len(target.Growths) > 0
}

func (s *step) addTombstone(rec *wire.Record) {
	key := brokerapi.CancelledKey{Key: bytes.Clone(rec.Key), Time: rec.Time}
	s.keys, s.below = append(s.keys, key), append(s.below, s.firstSerial+s.count())
	s.bytes += len(key.Key)
	s.firstTombstone = cmp.Or(s.firstTombstone, s.appended)
}

// uncancelled removes from es the records that one of the step's tombstones follows, and marks those tombstones in found.
func (s *step) uncancelled(es []entry, found []bool) []entry {
	if len(s.keys) == 0 {
		return es
	}
	byKey := map[string][]int{}
	for i, k := range s.keys {
		byKey[string(k.Key)] = append(byKey[string(k.Key)], i)
	}
	return slices.DeleteFunc(es, func(e entry) bool {
		key := e.key()
		for _, i := range byKey[string(key)] {
			if key != nil && (e.serial < s.below[i] || mem.Mutant("tombstone cancels a later record")) {
				found[i] = true
				return true
			}
		}
		return false
	})
}

// A forwarding is the progress of a step's tombstones in the other partitions.
type forwarding struct {
	from  position
	until wire.Offset // the end of the step, once all shards have confirmed
	found []bool
}

// cancel applies a step's tombstones. It comes before the step is stored, so all of the partition's pending
// records are earlier ones, and after a failover it may be repeated.
func (s *intakes) cancel(in *intake, st *step) error {
	m := s.m
	req := brokerapi.CancelInShardRequest{
		Topic: in.Target, Keys: st.keys, Via: st.writer.Via, Partition: in.Source.Partition, Below: math.MinInt64,
		Grown: in.grown(m.c.config.Topics.Image()),
	}
	if req.Grown && st.until == 0 && m.frozen(in.TargetPartition()) == nil {
		s.forward(in, st.next.offset, req)
		return errUnfinished
	}
	req.Below = math.MaxInt64
	k := newKeyCancellation(m, &req)
	k.outlasted = st.now-st.firstTombstone > intakeTimeout.Milliseconds() && m.c.config.Mirroring(in.TargetPartition()).Failback != 0
	err := k.run()
	k.write()
	if err != nil || k.resp.More {
		return cmp.Or(err, errUnfinished)
	}
	for i := 0; st.until > 0 && i < min(len(st.keys), len(in.forwarded.found)); i++ {
		k.resp.Found[i] = k.resp.Found[i] || in.forwarded.found[i]
	}
	taken := len(st.valid)
	st.valid = st.uncancelled(st.valid, k.resp.Found)
	m.c.scheduled.Add(int64(taken - len(st.valid)))
	m.c.cancelled.Add(int64(taken - len(st.valid)))
	m.c.countMisses(k.resp.Found)
	return nil
}

func (s *intakes) forward(in *intake, until wire.Offset, req brokerapi.CancelInShardRequest) {
	from := in.stored
	in.forwarding = true
	s.m.c.CancelKeys(req, func(resp brokerapi.CancelInShardResponse, err error) {
		s.m.shard.Post(func() {
			now := s.m.shard.Now().Mono
			in.forwarding, in.forwardFailed = false, err != nil
			in.setBlocked(err, now)
			s.setBehind(in, true)
			if err != nil {
				in.retryAt = now + maxRetryPause
			} else if !resp.More {
				in.forwarded = forwarding{from, until, resp.Found}
			}
			s.timer.Reset(0)
		})
	})
}

// start has the targets wait for a first fetch, since tombstones may have arrived while the shard had no leader.
func (s *intakes) start() {
	if topics := s.m.c.config.Topics; topics != nil {
		for _, r := range topics.Routes(s.m.shard.Partition()) {
			if in := s.all[r]; in != nil {
				s.setBehind(in, true)
			}
		}
	}
	s.poll()
}

// mayCancel reports whether in is about to take a tombstone that preceded the due time of p's head. The target is not frozen.
func (s *intakes) mayCancel(in *intake, p *page) bool {
	via, now := p.writer.Value().Via, s.m.shard.Now().Mono
	if via == "" || via != cmp.Or(in.writer.Via, via) || p.head.due <= in.takenUntil {
		return false
	}
	if in.refused && s.m.c.config.Authorize(in.writer, in.Target) == nil {
		in.refused, in.awaitedUntil = false, now+maxIntakeSilence
	}
	stuck := in.blocked != nil && in.forwardFailed && now-in.blockedAt > maxForwardWait
	return !stuck && (in.forwarding || now < in.awaitedUntil)
}

// setBehind says whether in has records to take after in.takenUntil.
func (s *intakes) setBehind(in *intake, behind bool) {
	m := s.m
	i, ok := m.search(in.TargetPartition())
	if !ok || !m.c.marksCancellations() {
		return
	}
	t := m.targets[i]
	t.behind, in.awaitedUntil = slices.DeleteFunc(t.behind, func(other *intake) bool { return other == in || s.all[other.Route] != other }), 0
	in.refused = false
	if behind {
		t.behind, in.awaitedUntil = append(t.behind, in), m.shard.Now().Mono+maxIntakeSilence
	}
	m.unblock(t, errBehind)
}
