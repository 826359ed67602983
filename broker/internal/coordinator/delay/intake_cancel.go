package delay

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// maxIntakeSilence is for how long due records wait for an intake that is behind and makes no progress.
const maxIntakeSilence = time.Second

// errUnfinished ends a step that is repeated once its cancellations have advanced.
var errUnfinished = errors.New("cancellations are under way")

func (s *step) addTombstone(rec *wire.Record) {
	key := wire.CancelledKey{Key: bytes.Clone(rec.Key), Time: rec.Time}
	s.keys, s.below = append(s.keys, key), append(s.below, s.firstSerial+s.count())
	s.bytes += len(key.Key)
	s.firstTombstone, s.lastTombstone = cmp.Or(s.firstTombstone, s.appended), s.appended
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

// A stepCancellation is the progress of the tombstones of an intake's next step.
type stepCancellation struct {
	until    wire.Offset   // the end of the step, once all shards have confirmed
	found    []bool        // for each tombstone, in any attempt
	deadline time.Duration // for the other shards' responses; 0: none is missing
}

func (c *stepCancellation) add(found []bool) {
	c.found = append(c.found, make([]bool, max(len(found)-len(c.found), 0))...)
	for i, ok := range found {
		c.found[i] = c.found[i] || ok
	}
}

// cancel applies a step's tombstones. It comes before the step is stored, so all of the partition's pending
// records are earlier ones, and after a failover it may be repeated.
func (s *intakes) cancel(in *intake, st *step) error {
	m, image := s.m, s.m.c.config.Topics.Image()
	if p := image.Partition(in.Source); p != nil && p.LeaderEpoch < st.next.epoch {
		s.setBehind(in, true)
		return errOldMetadata
	}
	req := peer.CancelInShardRequest{
		Topic: in.Target, Keys: st.keys, Via: st.writer.Via, Partition: in.Source.Partition, Below: math.MaxInt64, Grown: in.grown(image),
	}
	if in.cancelling == nil {
		in.cancelling = new(stepCancellation)
	}
	k := newKeyCancellation(m, &req)
	k.outlasted = st.now-st.firstTombstone > intakeTimeout.Milliseconds() && m.c.config.Mirroring(in.TargetPartition()).Failback != 0
	err := k.run()
	k.write()
	in.cancelling.add(k.resp.Found)
	if err != nil || k.resp.More {
		return cmp.Or(err, errUnfinished)
	}
	if req.Grown && st.until == 0 && m.frozen(in.TargetPartition()) == nil {
		req.Source, req.Partitions = in.Source.Topic, s.grownFeed(req.Via, in.Target).partitions
		req.TakenUntil, req.Appended = in.takenUntil, st.lastTombstone
		req.Below = math.MinInt64 // a late request must spare this partition's later records
		s.forward(in, st.next.offset, req)
		return errUnfinished
	}
	taken, found := len(st.valid), in.cancelling.found[:len(st.keys)]
	st.valid = st.uncancelled(st.valid, found)
	m.c.scheduled.Add(int64(taken - len(st.valid)))
	m.c.cancelled.Add(int64(taken - len(st.valid)))
	m.c.countMisses(found)
	return nil
}

// start has the targets wait for a first fetch, since tombstones may have arrived while the shard had no leader.
// It goes by the stored positions, because Topics.Routes may lag, and is empty until a restore has ended.
func (s *intakes) start() {
	if topics := s.m.c.config.Topics; topics != nil {
		for _, r := range slices.SortedFunc(maps.Keys(s.all), compareRoutes) {
			if in := s.all[r]; topics.Current(r) {
				in.resuming = true
				in.wantedTurn, in.hurriedAt = s.turn+1, s.m.shard.Now().Mono
				s.setBehind(in, true)
			}
		}
	}
	s.poll()
}

// patience returns for how long due records wait for the next progress of an intake that is behind. After a
// start, the tombstones may be hours older than the due times, and the source's leader may still be starting.
func (s *intakes) patience(in *intake) time.Duration {
	if in.resuming {
		return urgentWithin
	}
	return maxIntakeSilence
}

// mayCancel reports whether in is about to take a tombstone that preceded the due time of p's head. The target is not frozen.
func (s *intakes) mayCancel(in *intake, p *page) bool {
	via, now := p.writer.Value().Via, s.m.shard.Now().Mono
	if via == "" || via != cmp.Or(in.writer.Via, via) || p.head.due <= max(in.takenUntil, in.coveredUntil) {
		return false
	}
	if in.refused && s.m.c.config.Authorize(cmp.Or(in.writer, p.writer.Value()), in.Target) == nil {
		in.refused, in.awaitedUntil = false, now+s.patience(in)
	}
	return s.stranded(in, math.MaxInt) || !in.cancelling.overdue(now) && (in.forwarding || now < in.awaitedUntil)
}

// setBehind says whether in has records to take after in.takenUntil.
func (s *intakes) setBehind(in *intake, behind bool) {
	m := s.m
	in.resuming = in.resuming && behind
	i, ok := m.search(in.TargetPartition())
	if !ok {
		return
	}
	t := m.targets[i]
	t.behind, in.awaitedUntil = slices.DeleteFunc(t.behind, func(other *intake) bool { return other == in || s.all[other.Route] != other }), 0
	in.refused = behind && m.frozen(t.id) == errRestoring // the wait begins when the target opens
	if behind {
		t.behind, in.awaitedUntil = append(t.behind, in), m.shard.Now().Mono+s.patience(in)
	}
	m.unblock(t, errBehind)
}
