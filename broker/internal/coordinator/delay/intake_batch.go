package delay

import (
	"cmp"
	"hash/crc32"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A steady stream of records that are due much later is taken in batches. Between two fetches, the shard
// defers: it has the leader of the sources read what arrives (Scan), and respond once that is urgent or
// fills a batch. The records are durable in the delay topic meanwhile, and a deferral stores nothing.
//
// A deferral needs a second replica in sync, so that one fault cannot strand those records. If all replicas
// fail, what the stranded tombstones might cancel waits until the source is read again.

const (
	batchWait       = 5 * time.Second // the longest deferral
	batchBytes      = intakeBytes / 2 // so that one fetch and one step take the whole batch
	batchTombstones = wire.MaxCancelledKeys * 3 / 4

	// batchAfter is for how long a stream must have had nothing urgent. A few writes are thus taken at once.
	batchAfter = time.Second
	// maxStreamPause between two takes ends the batching. It exceeds a deferral and the fetch that follows.
	maxStreamPause = batchWait * 3 / 2
	// urgentWithin counts from the end of a deferral. It outlasts a failover of the source or of the shard.
	urgentWithin = 30 * time.Second

	// A shard with more than this due within urgentWithin does not defer.
	maxUrgentKeys  = 8192
	maxUrgentPages = 256

	// Batches are trimmed less often than trimInterval, unless they are large.
	batchTrimInterval = 20 * time.Second
	batchTrimBytes    = 4 << 20

	maxCatchUps = 1 << 12 // requests per shard
)

var (
	errCatchUps = wire.Errorf(wire.CodeBusy, "too many requests wait for the records of a delay topic")
	errStranded = wire.Errorf(wire.CodeOffline, "a partition of a delay topic is unavailable, and may hold records of the keys")
)

// A stream is what a shard takes from one broker.
type stream struct {
	node      wire.NodeID
	since     time.Duration // records have kept coming since then, and none was urgent
	takenAt   time.Duration // when the last ones came
	trimAt    time.Duration // the earliest time for the next trim
	untrimmed int           // bytes

	deferral *peer.AwaitDelaysRequest // in flight, or nil
	deferred []*intake                // by the last deferral
}

func (s *intakes) stream(node wire.NodeID) *stream {
	i := slices.IndexFunc(s.streams, func(st *stream) bool { return st.node == node })
	if i < 0 {
		i = len(s.streams)
		s.streams = append(s.streams, &stream{node: node, since: s.m.shard.Now().Mono})
	}
	return s.streams[i]
}

// took follows a step with so many bytes of records.
func (st *stream) took(bytes int, urgent bool, now time.Duration) {
	if urgent || now-st.takenAt >= maxStreamPause {
		st.since = now
	}
	st.takenAt = now
	st.untrimmed += bytes
}

// steady reports whether the records are worth batching.
func (st *stream) steady(now time.Duration) bool {
	return st.takenAt-st.since >= batchAfter && now-st.takenAt < maxStreamPause
}

// maybeTrim reports whether the next fetch asks for a trim.
func (st *stream) maybeTrim(now time.Duration) bool {
	at := st.trimAt
	if st.steady(now) && st.untrimmed < batchTrimBytes {
		at += batchTrimInterval - trimInterval
	}
	if now < at {
		return false
	}
	st.trimAt, st.untrimmed = now+trimInterval, 0
	return true
}

// hurried reports whether in owes a fetch that does not wait for new records.
func (in *intake) hurried() bool { return in.heardTurn < in.wantedTurn }

// caughtUp reports whether in has no reason to fetch but new records.
func (in *intake) caughtUp() bool {
	return in.heard && in.lag == 0 && in.blocked == nil && !in.hurried()
}

// postponed reports whether a deferral may have left records that a prompt intake would have taken.
func (in *intake) postponed(now time.Duration) bool {
	return in.deferred || in.hurried() && now < in.hurriedAt+maxIntakeSilence
}

// stranded reports whether in's source may hold postponed records, and has served no fetch that a request from that poll needs.
func (s *intakes) stranded(in *intake, turn int) bool {
	if in.answeredTurn >= min(turn, in.wantedTurn) || in.blocked == errUnclaimed {
		return false
	}
	_, assigned := s.m.c.config.Topics.Replicas(in.Route)
	return assigned > 1 // else no predecessor was deferring
}

// A sourceLeader is what an intake has seen of the current leader of its source.
type sourceLeader struct {
	known     bool
	epoch     wire.Epoch
	firstEnd  wire.Offset   // its log end in the first response
	patientTo time.Duration // see settles; 0: the last response was complete
}

// settles reports whether a response, and the outcome of taking it, end the wait for postponed records.
// A new leader may not show all committed records yet, and a step may have to be repeated. Neither
// holds up releases for longer than urgentWithin, since too few replicas or a full disk can last.
func (in *intake) settles(r *wire.FetchResult, taken error, now time.Duration) bool {
	l := &in.leader
	if !l.known || l.epoch != r.Epoch {
		*l = sourceLeader{known: true, epoch: r.Epoch, firstEnd: r.End}
	}
	if r.Committed >= l.firstEnd && (taken == nil || taken == errUnfinished) || taken == errFull || in.refused {
		l.patientTo = 0
		return true
	}
	l.patientTo = cmp.Or(l.patientTo, now+urgentWithin)
	return now >= l.patientTo
}

// lacksSpare reports whether one fault could take in's source offline.
func (s *intakes) lacksSpare(in *intake) bool {
	inSync, _ := s.m.c.config.Topics.Replicas(in.Route)
	return inSync < 2
}

// maybeDefer sends a deferral in place of f, which has all the routes of its broker.
func (s *intakes) maybeDefer(f *intakeFetch) bool {
	m, st := s.m, s.stream(f.node)
	if st.deferral != nil || !st.steady(f.sent) ||
		slices.ContainsFunc(f.intakes, func(in *intake) bool { return !in.caughtUp() || s.lacksSpare(in) }) {
		return false
	}
	req := s.newDeferral(f)
	if req == nil {
		st.since = f.sent
		return false
	}
	st.deferral, st.deferred = req, f.intakes
	for _, in := range f.intakes {
		in.fetch, in.deferred, in.coveredUntil = nil, true, req.Until
	}
	var resp peer.AwaitDelaysResponse
	m.c.config.Net.Call(f.node, peernet.Service, req, &resp, func(err error) {
		m.shard.Post(func() {
			if st.deferral != req {
				return
			}
			if err != nil || resp.Urgent {
				st.since = m.shard.Now().Mono
			}
			s.endDeferral(st, err == nil && resp.Urgent)
		})
	})
	return true
}

// newDeferral returns nil if the leader could not tell which of f's records are urgent.
func (s *intakes) newDeferral(f *intakeFetch) *peer.AwaitDelaysRequest {
	m, topics := s.m, s.m.c.config.Topics
	req := &peer.AwaitDelaysRequest{MaxWaitMillis: uint32(batchWait.Milliseconds()), Until: m.c.Now().Wall + (batchWait + urgentWithin).Milliseconds()}
	keys := urgentKeys{m: m, until: req.Until}
	for i, in := range f.intakes {
		maxBatchBytes, w, err := topics.Admit(in.Route)
		// After a growth, a tombstone can also cancel the records of other shards.
		if err != nil || in.grown(topics.Image()) || m.frozen(in.TargetPartition()) != nil || !keys.addTarget(in.TargetPartition(), w.Via) {
			return nil
		}
		from := f.req.Partitions[i]
		req.Partitions = append(req.Partitions, peer.AwaitedPartition{ID: in.Source, Offset: from.Offset, LastEpoch: from.LastEpoch, MaxBatchBytes: uint32(maxBatchBytes)})
	}
	slices.Sort(keys.sums)
	req.Keys = slices.Compact(keys.sums)
	return req
}

// urgentKeys collects the keys of the pending records that are due by a time.
type urgentKeys struct {
	m     *machine
	until int64
	sums  []uint32
	pages int // visited
}

func keySum(key []byte) uint32 { return crc32.Checksum(key, castagnoli) }

// addTarget adds the records that came through a delay topic, and reports whether it has all of them.
func (k *urgentKeys) addTarget(id wire.PartitionID, via string) bool {
	i, ok := k.m.search(id)
	if !ok || mem.Mutant("deferral ignores the due records") {
		return true
	}
	t := k.m.targets[i]
	return len(t.denials) == 0 && k.addHeap(t.pages, 0, via) // denied pages are not in the order of due times
}

// addHeap adds the page at index i and those below it.
func (k *urgentKeys) addHeap(pages pageHeap, i int, via string) bool {
	if i >= len(pages) || pages[i].head.due > k.until {
		return true
	}
	k.pages++
	if k.pages > maxUrgentPages {
		return false
	}
	if p := pages[i]; p.writer.Value().Via == via {
		if k.m.load(p) != nil {
			return false
		}
		for _, e := range p.holes.scan(p.entries, p.position, p.count) {
			if e.due > k.until {
				break
			}
			if key := e.key(); key != nil {
				k.sums = append(k.sums, keySum(key))
			}
		}
	}
	return len(k.sums) <= maxUrgentKeys && k.addHeap(pages, 2*i+1, via) && k.addHeap(pages, 2*i+2, via)
}

// endDeferral has st's routes fetched at once. Due records wait for that if the deferral did not
// cover them, or if it has found something urgent.
func (s *intakes) endDeferral(st *stream, urgent bool) {
	if st.deferral == nil {
		return
	}
	st.deferral = nil
	for _, in := range st.deferred {
		s.hurry(in)
		in.deferred = false
		if urgent {
			in.coveredUntil = 0
		}
		s.setBehind(in, true)
	}
}

// stopBatching ends all deferrals, and has the next records taken and trimmed promptly.
func (s *intakes) stopBatching() {
	for _, st := range s.streams {
		st.since = s.m.shard.Now().Mono
		s.endDeferral(st, false)
	}
}

// endOverdueDeferrals follows a step of the clock, or the silence of a leader.
func (s *intakes) endOverdueDeferrals(now int64) {
	for _, st := range s.streams {
		if st.deferral != nil && now > st.deferral.Until-urgentWithin.Milliseconds()/2 {
			s.endDeferral(st, false)
		}
	}
}

// endUnsafeDeferrals follows the loss of a replica.
func (s *intakes) endUnsafeDeferrals() {
	for _, st := range s.streams {
		if st.deferral != nil && slices.ContainsFunc(st.deferred, s.lacksSpare) {
			s.endDeferral(st, false)
		}
	}
}

// hurry asks for one fetch of a deferred route. The deferral stays in force.
func (s *intakes) hurry(in *intake) {
	if in.deferred {
		in.wantedTurn, in.hurriedAt = s.turn+1, s.m.shard.Now().Mono
		s.timer.Reset(0)
	}
}

// An outage says whether a request has missed postponed records because their source is unavailable.
type outage uint8

const (
	noOutage    outage = iota
	shortOutage        // a failover or a backlog explains it
	longOutage
)

// A catchUp is a request that waits for postponed records.
type catchUp struct {
	topic   wire.TopicID // the target; 0 means all
	patient bool         // it also waits for a source that fails
	all     bool         // and for the routes that do not defer, whose newest records may be on their way
	then    func(outage)
	fail    func(error)

	intakes  []*intake
	turn     int // of the first poll after its arrival
	deadline time.Duration
}

// catchUp calls c.then once the postponed records have been fetched, or else c.fail. It waits for at most maxIntakeSilence.
func (s *intakes) catchUp(c catchUp) {
	now := s.m.shard.Now().Mono
	c.turn, c.deadline = s.turn+1, now+maxIntakeSilence
	if topics := s.m.c.config.Topics; topics != nil {
		for _, r := range topics.Routes(s.m.shard.Partition()) {
			in := s.all[r]
			if in == nil || in.blocked == errUnclaimed || c.topic != 0 && c.topic != r.Target {
				continue
			}
			if c.all {
				in.wantedTurn, in.hurriedAt = c.turn, now
			}
			if in.postponed(now) || c.patient && s.stranded(in, c.turn) {
				s.hurry(in)
				c.intakes = append(c.intakes, in)
			}
		}
	}
	switch {
	case len(c.intakes) == 0:
		c.then(noOutage)
	case len(s.catchUps) >= maxCatchUps:
		c.fail(errCatchUps)
	default:
		s.catchUps = append(s.catchUps, c)
		s.catchUpTimer.Reset(max(s.catchUps[0].deadline-now, 0))
	}
	if c.all && len(c.intakes) > 0 {
		s.wake()
	}
}

// resumeCatchUps serves the requests that need not wait any longer.
func (s *intakes) resumeCatchUps() {
	now, waiting := s.m.shard.Now().Mono, s.catchUps
	s.catchUps = nil
	for _, c := range waiting {
		unheard := func(in *intake) bool { return in.hurried() && in.heardTurn < c.turn }
		worst := noOutage
		for _, in := range c.intakes {
			switch stranded := c.patient && s.stranded(in, c.turn); {
			case stranded && now >= in.hurriedAt+urgentWithin:
				worst = longOutage
			case stranded, c.all && (unheard(in) || in.answeredTurn < c.turn):
				worst = max(worst, shortOutage)
			}
		}
		if now < c.deadline && (worst != noOutage || slices.ContainsFunc(c.intakes, unheard)) {
			s.catchUps = append(s.catchUps, c)
		} else {
			c.then(worst)
		}
	}
	if len(s.catchUps) > 0 {
		s.catchUpTimer.Reset(s.catchUps[0].deadline - now)
	}
}

// urgent reports whether the step has an undeliverable record, or one that is due by a time.
func (s *step) urgent(until int64) bool {
	return len(s.invalid) > 0 || slices.ContainsFunc(s.valid, func(e entry) bool { return e.due <= until })
}

// A Scan is the leader's side of a deferral. It belongs to one goroutine at a time.
type Scan struct {
	// Positions is where to read next, read committed.
	Positions []wire.FetchPartition
	Response  peer.AwaitDelaysResponse

	c                 *Coordinator
	req               *peer.AwaitDelaysRequest
	bytes, tombstones int
}

// NewScan returns a scan that uses req until its end.
func (c *Coordinator) NewScan(req *peer.AwaitDelaysRequest) *Scan {
	s := &Scan{c: c, req: req}
	for _, p := range req.Partitions {
		s.Positions = append(s.Positions, wire.FetchPartition{
			Topic: p.ID.Topic, Partition: p.ID.Partition, Offset: p.Offset, Epoch: wire.NoEpoch, LastEpoch: p.LastEpoch, MaxBytes: batchBytes,
		})
	}
	return s
}

// Add takes one result for each position, and reports whether the scan must continue. Results without records end it.
func (s *Scan) Add(results []wire.FetchResult) (more bool, _ error) {
	cancelsDue := func(k wire.CancelledKey) bool {
		_, found := slices.BinarySearch(s.req.Keys, keySum(k.Key))
		return found
	}
	for i := range results {
		r, from := &results[i], &s.Positions[i]
		if r.Code != wire.CodeOK {
			return false, r.Code
		}
		st := step{next: position{from.Offset, from.LastEpoch}, maxBatchBytes: int(s.req.Partitions[i].MaxBatchBytes)}
		st.clock, st.now, st.delayLead = s.c.config.Clock, s.c.Now().Wall, s.c.batchLead
		if err := st.read(r); err != nil {
			return false, err
		}
		more = more || st.next.offset > from.Offset
		from.Offset, from.LastEpoch = st.next.offset, st.next.epoch
		s.bytes += max(len(r.Data), st.bytes)
		s.tombstones += len(st.keys)
		s.Response.Urgent = s.Response.Urgent || st.urgent(s.req.Until) || slices.ContainsFunc(st.keys, cancelsDue)
	}
	return more && !s.Response.Urgent && s.bytes < batchBytes && s.tombstones < batchTombstones, nil
}
