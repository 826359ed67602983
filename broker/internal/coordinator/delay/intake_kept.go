package delay

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// maxKeptBytes of one delay topic's tombstones make a shard refuse those of the partitions that are ahead of its own.
const maxKeptBytes = 4 << 20

// Forwarded is tombstones of one partition of a delay topic, which cancel the earlier records of its others.
type Forwarded struct {
	Route
	Via  string
	Keys []wire.CancelledKey
}

// A keptBatch is the tombstones of one request.
type keptBatch struct {
	Forwarded
	offset     wire.Offset
	partitions int32 // of the feed
	appended   int64 // no tombstone has a later append time
	turn       int   // the fetches of later polls were sent after the tombstones were written
}

// precedes reports whether the tombstones were written before an append time of another broker.
func (b *keptBatch) precedes(appended int64) bool {
	return appended > b.appended+maxAppendLead.Milliseconds()
}

func (b *keptBatch) key() []byte { return wire.Append64([]byte{keptKind}, b.offset) }

func (b *keptBatch) record() shard.Record {
	v := appendInts(appendPartition(nil, b.Source), int64(b.Target), b.appended)
	v = wire.AppendString(wire.Append32(v, b.partitions), b.Via)
	for _, k := range b.Keys {
		v = wire.AppendBytes(wire.Append64(v, k.Time), k.Key)
	}
	return shard.Record{Key: b.key(), Value: v}
}

type keptKey struct {
	source, target wire.TopicID
	key            string
}

func (r Route) keptKey(key []byte) keptKey { return keptKey{r.Source.Topic, r.Target, string(key)} }

// A keptTime is the event time of a tombstone.
type keptTime struct {
	time  int64
	batch *keptBatch
}

func (t keptTime) implies(other keptTime) bool {
	return t.batch.Source == other.batch.Source && t.time >= other.time && t.batch.appended >= other.batch.appended
}

// keptTombstones stores forwarded tombstones until the shard has taken all records that were written before them.
// If their senders waited for that instead, two partitions could wait for each other.
type keptTombstones struct {
	m        *machine
	batches  map[wire.Offset]*keptBatch
	times    map[keptKey][]keptTime
	bytes    map[wire.TopicID]int // by delay topic
	retireAt time.Duration
}

func (k *keptTombstones) init(m *machine) {
	*k = keptTombstones{m: m, batches: map[wire.Offset]*keptBatch{}, times: map[keptKey][]keptTime{}, bytes: map[wire.TopicID]int{}}
}

func (k *keptTombstones) replay(offset wire.Offset, r *wire.Reader) {
	if old := k.batches[offset]; old != nil {
		k.remove(old)
	}
	if r.Left() == 0 {
		return
	}
	b := &keptBatch{offset: offset}
	b.Source, b.Target, b.appended, b.partitions, b.Via = readPartition(r), wire.TopicID(r.U64()), r.I64(), r.I32(), r.String()
	for r.Left() > 0 && r.Err() == nil {
		k.add(b, wire.CancelledKey{Time: r.I64(), Key: r.Bytes()})
	}
}

// add adds a tombstone to b, unless one that is kept implies it.
func (k *keptTombstones) add(b *keptBatch, key wire.CancelledKey) {
	id := b.keptKey(key.Key)
	times, added := k.times[id], keptTime{key.Time, b}
	if i := slices.IndexFunc(times, func(t keptTime) bool { return t.implies(added) }); i >= 0 {
		times[i].batch.turn = b.turn
		return
	}
	k.times[id] = append(slices.DeleteFunc(times, added.implies), added)
	b.Keys = append(b.Keys, wire.CancelledKey{Key: slices.Clone(key.Key), Time: key.Time})
	k.batches[b.offset] = b
	k.bytes[b.Source.Topic] += len(key.Key) + keyOverhead
}

func (k *keptTombstones) remove(b *keptBatch) {
	for _, key := range b.Keys {
		id := b.keptKey(key.Key)
		k.times[id] = slices.DeleteFunc(k.times[id], func(t keptTime) bool { return t.batch == b })
		if len(k.times[id]) == 0 {
			delete(k.times, id)
		}
		k.bytes[b.Source.Topic] -= len(key.Key) + keyOverhead
	}
	if k.bytes[b.Source.Topic] == 0 {
		delete(k.bytes, b.Source.Topic)
	}
	delete(k.batches, b.offset)
}

// keep logs the tombstones of req, or reports that it must be repeated. It never refuses the partition
// that is furthest behind, so the waits form no cycle, whatever the clocks show.
func (k *keptTombstones) keep(req *peer.CancelInShardRequest) (refused bool, _ error) {
	s, from := &k.m.intakes, Route{wire.PartitionID{Topic: req.Source, Partition: req.Partition}, req.Topic}
	others := slices.DeleteFunc(s.routesOf(feed{req.Source, req.Topic, req.Partitions}), func(r Route) bool { return r == from })
	if len(others) == 0 {
		return false, nil
	}
	for i := 0; i < len(others) && k.bytes[req.Source] >= maxKeptBytes; i++ {
		in := s.all[others[i]]
		if s.failing(in) || in.end.failed {
			return true, errSourceBlocked(req.Via, others[i])
		}
		if (in.goal.turn != 0 || in.end.inFlight) && in.takenUntil < req.TakenUntil {
			return true, nil
		}
	}
	b := &keptBatch{Forwarded{Route: from, Via: req.Via}, k.m.nextOffset(), req.Partitions, req.Appended, s.turn}
	for _, key := range req.Keys {
		k.add(b, key)
	}
	if len(b.Keys) > 0 {
		k.m.log(b.record())
		if len(k.batches) == 1 {
			k.m.shard.Post(s.wake)
		}
	}
	return false, nil
}

// uncancelled returns the valid records of r's step, less those that a tombstone of another partition cancels.
// Producers choose the event times, so those alone would let it cancel new records for as long as it is kept.
func (k *keptTombstones) uncancelled(r Route, st *step) []entry {
	if k.bytes[r.Source.Topic] == 0 {
		return st.valid
	}
	return slices.DeleteFunc(st.valid, func(e entry) bool {
		cancels := func(t keptTime) bool {
			return t.batch.Source != r.Source && e.eventTime() < t.time && !t.batch.precedes(st.appendTimes[e.serial-st.firstSerial])
		}
		return e.key() != nil && slices.ContainsFunc(k.times[r.keptKey(e.key())], cancels)
	})
}

// retire now and then deletes the batches that no untaken record precedes. Only a shard that is full goes by append times.
func (k *keptTombstones) retire(now time.Duration) {
	if len(k.batches) == 0 || now < k.retireAt {
		return
	}
	k.retireAt = now + maxRetryPause
	s, routes := &k.m.intakes, map[feed][]Route{}
	for _, offset := range slices.Sorted(maps.Keys(k.batches)) {
		b := k.batches[offset]
		f, full := feed{b.Source.Topic, b.Target, b.partitions}, k.bytes[b.Source.Topic] >= maxKeptBytes
		if routes[f] == nil {
			routes[f] = s.routesOf(f)
		}
		needs := func(r Route) bool {
			in := s.all[r]
			passed := in != nil && (in.reachedTurn > b.turn || full && b.precedes(in.takenUntil))
			return r != b.Route && !passed
		}
		if !slices.ContainsFunc(routes[f], needs) {
			k.remove(b)
			k.m.shard.Append(shard.Record{Key: b.key()})
		}
	}
}

// list returns the tombstones for some backlogs, in few pieces. A topic in the trash has no backlog, but keeps its tombstones.
func (k *keptTombstones) list(backlogs []Backlog) (all []Forwarded) {
	order := func(a, b *keptBatch) int {
		return cmp.Or(cmp.Compare(a.Source.Topic, b.Source.Topic), cmp.Compare(a.Source.Partition, b.Source.Partition), cmp.Compare(a.offset, b.offset))
	}
	for _, b := range slices.SortedFunc(maps.Values(k.batches), order) {
		sameFeed := func(l Backlog) bool { return l.Source.Topic == b.Source.Topic && l.Target == b.Target }
		switch last := len(all) - 1; {
		case !slices.ContainsFunc(backlogs, sameFeed):
		case last >= 0 && all[last].Route == b.Route && len(all[last].Keys)+len(b.Keys) <= wire.MaxCancelledKeys:
			all[last].Keys = append(all[last].Keys, b.Keys...)
		default:
			all = append(all, Forwarded{b.Route, b.Via, slices.Clone(b.Keys)})
		}
	}
	return all
}

// A goal is the end of a source, open transactions included, in the response to the fetch of a poll.
type goal struct {
	turn int // 0: none
	end  wire.Offset
}

// pursue notes that the records before next are taken, given the latest end.
func (in *intake) pursue(latest goal, next wire.Offset) {
	switch {
	case next >= latest.end:
		in.reachedTurn, in.goal = latest.turn, goal{}
	case next >= in.goal.end:
		in.reachedTurn, in.goal = max(in.reachedTurn, in.goal.turn), latest
	}
}
