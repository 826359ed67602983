package delay

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
	"unique"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	intakeWait    = 500 * time.Millisecond // long poll
	restingWait   = 15 * time.Second       // likewise, for empty partitions; half the time-out of a call
	intakeTimeout = 3 * time.Second        // after which a partition may be asked for at a new leader
	intakeBytes   = 512 << 10              // of one fetch
	trimInterval  = 2 * time.Second
)

// A Route leads from a partition of a delay topic to the same partition of its target.
type Route struct {
	Source wire.PartitionID
	Target wire.TopicID
}

// TargetPartition returns the partition that gets the records.
func (r Route) TargetPartition() wire.PartitionID {
	return wire.PartitionID{Topic: r.Target, Partition: r.Source.Partition}
}

func (r Route) key() []byte {
	return wire.Append64(appendPartition([]byte{intakeKind}, r.Source), r.Target)
}

func compareRoutes(a, b Route) int { return bytes.Compare(a.key(), b.key()) }

// Topics is what a coordinator knows of delay topics. No method blocks.
type Topics interface {
	// Routes lists the routes whose targets belong to a shard.
	Routes(shard int32) []Route
	// Claimed lists the sources whose claims name a target of a shard. Like Routes, it may lag.
	Claimed(shard int32) []wire.PartitionID
	// Current reports whether the route is in the metadata now.
	Current(Route) bool
	// Replicas counts the replicas of a current route's source, and is zero for any other route.
	Replicas(Route) (inSync, assigned int)
	// Image returns the metadata, and Put changes it.
	Image() *coord.Image
	Put(ops []coord.Op, done func(error))
	// Admit returns the target's size limit and the route's writer, or why the route takes no records now.
	Admit(Route) (maxBatchBytes int, w Writer, err error)
	// Invalid returns the partition for undeliverable records, or an error until it exists.
	Invalid(Route) (wire.PartitionID, error)
}

// A position is the next offset to take, and the leader epoch of the record before it.
type position struct {
	offset wire.Offset
	epoch  wire.Epoch
}

// An intake reads one route.
type intake struct {
	Route
	stored     position
	skipTo     wire.Offset  // the log start, if someone else has trimmed past stored
	fetch      *intakeFetch // in flight, or nil
	committing bool         // stored is not replicated yet
	empty      bool         // at the last fetch, so nothing is left to trim
	retryAt    time.Duration
	voiding    voiding

	forwarding   bool              // its tombstones are on their way to other shards
	cancelling   *stepCancellation // or nil
	takenUntil   int64             // no untaken record has an earlier append time
	awaitedUntil time.Duration     // by the target's records that are due later than that
	resuming     bool              // it has neither caught up nor been refused since the shard started
	writer       Writer            // as of the last step
	refused      bool              // its records wait for a right, or for a frozen target

	heard       bool // the last response to a fetch was no error
	heardEpoch  wire.Epoch
	heardAt     time.Duration
	end         endCheck
	goal        goal
	reachedTurn int // it has taken all that was written before that poll

	deferred     bool  // see intake_batch.go
	coveredUntil int64 // the tombstones that a deferral has left cancel no record that is due by then
	wantedTurn   int   // the poll from which a fetch is owed
	hurriedAt    time.Duration
	heardTurn    int // of the last fetch that has failed, or has left nothing to take
	answeredTurn int // of the last one that the source has served in full
	leader       sourceLeader

	lag       int64 // offsets below the last stable one that are not taken
	blocked   error
	blockedAt time.Duration
}

func (in *intake) setBlocked(why error, now time.Duration) {
	if in.blocked == nil {
		in.blockedAt = now
	}
	in.blocked = why
}

// An intakeFetch asks one broker for all the routes that it leads.
type intakeFetch struct {
	node    wire.NodeID
	sent    time.Duration
	turn    int
	intakes []*intake
	req     wire.FetchRequest
	resting bool // it waits for restingWait, and may be abandoned
}

// intakes is a machine's part that takes records from delay topics.
type intakes struct {
	m       *machine
	all     map[Route]*intake            // kept while both topics exist, since a route can return
	busy    map[wire.NodeID]*intakeFetch // a fetch, or the commit of its records, is under way
	streams []*stream                    // one for each broker that was asked
	timer   *shard.Timer                 // calls poll
	turn    int                          // counts polls; it rotates the order, so that a backlog starves no other route
	sweepAt time.Duration
	kept    keptTombstones
	surveys map[feed]*survey

	catchUps     []catchUp // oldest first
	catchUpTimer *shard.Timer

	forwards int  // intakes that are forwarding
	claiming bool // a change of claims is under way
}

func (s *intakes) init(m *machine) {
	*s = intakes{m: m, all: map[Route]*intake{}, busy: map[wire.NodeID]*intakeFetch{}, timer: m.shard.NewTimer(s.poll)}
	s.catchUpTimer = m.shard.NewTimer(s.resumeCatchUps)
	s.surveys = map[feed]*survey{}
	s.kept.init(m)
}

// RoutesChanged makes a shard look at Topics.Routes again, if this broker leads it.
func (c *Coordinator) RoutesChanged(shard int32, done func(error)) {
	c.shards.DoAt(shard, func(m *machine) {
		m.intakes.wake()
		done(nil)
	}, done)
}

func (s *intakes) replay(key, value *wire.Reader) {
	if r := (Route{readPartition(key), wire.TopicID(key.U64())}); value.Left() == 0 {
		delete(s.all, r)
	} else {
		s.all[r] = &intake{Route: r, stored: position{wire.Offset(value.I64()), wire.Epoch(value.I32())}}
	}
}

// wake has all routes fetched afresh, without waiting for the resting fetches or the deferrals.
func (s *intakes) wake() {
	s.stopBatching()
	for _, in := range s.all {
		in.empty = false
		if in.fetch != nil && in.fetch.resting {
			in.fetch = nil
		}
	}
	maps.DeleteFunc(s.busy, func(_ wire.NodeID, f *intakeFetch) bool { return f.resting })
	s.poll()
}

// poll starts the fetches that are due.
func (s *intakes) poll() {
	m, now := s.m, s.m.shard.Now().Mono
	if m.c.config.Topics == nil {
		return
	}
	var fetches []*intakeFetch
	var status intakeStatus
	routes := m.c.config.Topics.Routes(m.shard.Partition())
	leftOut := map[wire.NodeID]bool{} // the leaders of routes that are neither fetched now nor resting
	s.turn++
	for i := range routes {
		r := routes[(i+s.turn)%len(routes)]
		if s.all[r] == nil {
			s.all[r] = &intake{Route: r, stored: position{0, wire.NoEpoch}}
		}
		in := s.all[r]
		if in.wantedTurn == 0 { // a predecessor may have been deferring
			in.wantedTurn, in.hurriedAt = s.turn, now
		}
		if in.fetch != nil && in.fetch.resting || in.deferred && in.caughtUp() {
			continue
		}
		status.add(in, now)
		node, _ := m.c.config.Leader(r.Source)
		claimed := r.mayTake(m.c.config.Topics.Image())
		if !claimed {
			in.setBlocked(errUnclaimed, now)
		}
		if !claimed || node == wire.NoNode || s.busy[node] != nil || in.committing || in.forwarding || now < in.retryAt ||
			in.fetch != nil && now < in.fetch.sent+intakeTimeout {
			leftOut[node] = true
			continue
		}
		at := slices.IndexFunc(fetches, func(f *intakeFetch) bool { return f.node == node })
		if at < 0 {
			at, fetches = len(fetches), append(fetches, &intakeFetch{node: node, sent: now, turn: s.turn})
		}
		fetches[at].add(in)
	}
	m.c.intakes.Store(m, status)
	s.kept.retire(now)
	keeping := len(s.kept.batches) > 0
	resting := s.advanceClaims(routes) && len(leftOut) == 0 && !keeping
	for _, f := range fetches {
		complete := !keeping && !leftOut[f.node]
		if complete && s.maybeDefer(f) {
			continue
		}
		f.resting = complete && !slices.ContainsFunc(f.intakes, func(in *intake) bool { return !in.empty || in.deferred || in.hurried() })
		resting = resting && f.resting
		s.send(f)
	}
	if len(s.all) > 0 || keeping || s.hasClaims() {
		pause := intakeWait
		if resting {
			pause = expiryInterval // a response or RoutesChanged comes first
		}
		s.timer.Reset(pause)
		s.sweep(now)
	}
}

func (f *intakeFetch) add(in *intake) {
	from := in.stored
	if in.skipTo > from.offset {
		from = position{in.skipTo, wire.NoEpoch}
	}
	in.fetch, f.intakes = f, append(f.intakes, in)
	f.req.Partitions = append(f.req.Partitions, wire.FetchPartition{
		Topic: in.Source.Topic, Partition: in.Source.Partition, Offset: from.offset, Epoch: wire.NoEpoch, LastEpoch: from.epoch, MaxBytes: intakeBytes,
	})
}

func (s *intakes) send(f *intakeFetch) {
	f.req.MaxWaitMillis, f.req.MinBytes, f.req.MaxBytes, f.req.ReadCommitted = uint32(intakeWait.Milliseconds()), 1, intakeBytes, true
	awaited := func(in *intake) bool { return in.awaitedUntil > f.sent }
	if slices.ContainsFunc(f.intakes, func(in *intake) bool { return awaited(in) && in.leader.patientTo == 0 || in.deferred || in.hurried() }) {
		f.req.MaxWaitMillis = 0
	} else if slices.ContainsFunc(f.intakes, awaited) { // its source is not ready, and would give the same response at once
		f.req.MaxWaitMillis = uint32(forwardingWait.Milliseconds())
	} else if f.resting {
		f.req.MaxWaitMillis = uint32(restingWait.Milliseconds())
	} else if s.forwards > 0 {
		f.req.MaxWaitMillis = uint32(forwardingWait.Milliseconds())
	}
	f.req.Replica = wire.NoNode
	if s.stream(f.node).maybeTrim(f.sent) {
		f.req.Replica = f.node // asks the leader to trim
	}
	s.busy[f.node] = f
	var resp wire.FetchResponse
	s.m.c.config.Net.Call(f.node, peernet.Service, &f.req, &resp, func(err error) {
		if err == nil && len(resp.Partitions) != len(f.intakes) {
			err = fmt.Errorf("%d results for %d partitions", len(resp.Partitions), len(f.intakes))
		}
		for i := 0; err == nil && i < len(resp.Partitions); i++ {
			resp.Partitions[i].Data = bytes.Clone(resp.Partitions[i].Data)
		}
		s.m.shard.Post(func() { s.received(f, resp.Partitions, err) })
	})
}

func (s *intakes) received(f *intakeFetch, results []wire.FetchResult, failure error) {
	if s.busy[f.node] != f {
		return
	}
	f.resting = false
	var taken []*intake
	now, size := s.m.shard.Now().Mono, 0
	for i, in := range f.intakes {
		if in.fetch != f {
			continue
		}
		in.fetch = nil
		if size >= maxStepBytes { // compressed batches can expand a thousandfold
			in.lag = max(int64(results[i].Stable-f.req.Partitions[i].Offset), 0)
			continue
		}
		err, step := failure, step{next: position{f.req.Partitions[i].Offset, f.req.Partitions[i].LastEpoch}}
		if err == nil {
			err = s.take(in, &step, &results[i])
			s.hear(in, f.turn, f.req.Partitions[i].Offset, &results[i])
		}
		if failure == nil && results[i].Code == wire.CodeOK && in.settles(&results[i], err, now) {
			in.answeredTurn = f.turn
			if !in.deferred {
				in.coveredUntil = 0
			}
		}
		if err == nil && in.lag == 0 || err != nil && err != errUnfinished {
			in.heardTurn = f.turn
		}
		in.empty = err == nil && results[i].Code == wire.CodeOK && results[i].LogStart >= results[i].End
		if err == errUnfinished {
			s.setBehind(in, true)
			continue
		}
		if in.resuming && failure == nil && results[i].Code == wire.CodeOK && err != nil && err != errClockStep {
			in.resuming = false // such a cause can last
			in.awaitedUntil = min(in.awaitedUntil, now+maxIntakeSilence)
		}
		if err == errClockStep {
			s.setBehind(in, true)
		}
		in.setBlocked(err, now)
		if err != nil {
			in.retryAt = now + maxRetryPause
			continue
		}
		if step.appended != 0 {
			in.takenUntil = step.appended
			s.stream(f.node).took(step.bytes, step.urgent(step.now+(batchWait+urgentWithin).Milliseconds()), now)
		}
		if in.lag > 0 || !s.stranded(in, f.turn) {
			s.setBehind(in, in.lag > 0)
		}
		in.committing, taken, size = true, append(taken, in), size+step.bytes
	}
	s.resumeCatchUps()
	s.m.shard.Commit(func(err error) {
		if err == nil {
			for _, in := range taken {
				in.committing = false
			}
			delete(s.busy, f.node)
			s.timer.Reset(0)
		}
	})
}

// take stores a result's records and the position after them in one append.
func (s *intakes) take(in *intake, st *step, r *wire.FetchResult) (err error) {
	m, topics := s.m, s.m.c.config.Topics
	if !in.mayTake(topics.Image()) {
		return errUnclaimed
	}
	switch r.Code {
	case wire.CodeOK:
	case wire.CodeTruncated:
		m.c.config.Rewound(in.Source, in.stored.offset, max(r.DivergeEnd, 0))
		s.logPosition(in, position{max(r.DivergeEnd, 0), r.Diverge})
		m.write()
		return nil
	case wire.CodeOutOfRange:
		in.skipTo = r.LogStart
		fallthrough
	default:
		return fmt.Errorf("read offset %d: %w", st.next.offset, r.Code)
	}
	frozen := m.frozen(in.TargetPartition())
	if part := m.c.config.Mirroring(in.TargetPartition()); part.Void == VoidAll {
		frozen = nil
		in.voiding.observe(part.Failback, st.next.offset, r)
	}
	if in.lag = max(int64(r.Stable-st.next.offset), 0); len(r.Data) == 0 {
		return nil
	}
	if len(m.pages) >= maxPages {
		return errFull
	}
	st.clock, st.now = m.c.config.Clock, m.c.Now().Wall
	st.delayLead = m.c.batchLead
	if in.cancelling != nil && in.cancelling.until > st.next.offset {
		st.until = in.cancelling.until
	}
	st.firstSerial = int64(m.nextOffset()) * wire.MaxScheduleRecords
	st.maxBatchBytes, st.writer, err = topics.Admit(in.Route)
	in.writer = st.writer
	refusal := cmp.Or(frozen, m.c.config.Authorize(st.writer, in.Target))
	if refusal != nil { // when it ends, releases must not overtake the tombstones
		s.setBehind(in, true)
		in.refused, in.awaitedUntil = true, 0
	}
	if err = cmp.Or(err, refusal); err == nil {
		err = st.read(r)
	}
	var invalid wire.PartitionID
	if err == nil && len(st.invalid) > 0 {
		invalid, err = topics.Invalid(in.Route)
		if claim, needed := in.invalidRoute(topics.Image()); needed && !claim.mayTake(topics.Image()) {
			err = errUnclaimed
		}
	}
	if err == nil && len(st.keys) > 0 {
		in.takenUntil = st.firstAppended - 1 // the last record that was taken may be much older
		err = s.cancel(in, st)
	}
	if err == nil {
		in.lag = max(int64(r.Stable-st.next.offset), 0)
		s.store(in, st, invalid)
	}
	return err
}

func (s *intakes) store(in *intake, st *step, invalid wire.PartitionID) {
	m, w := s.m, unique.Make(st.writer)
	valid := s.kept.uncancelled(in.Route, st)
	m.c.cancelled.Add(int64(len(st.valid) - len(valid)))
	targets := []*target{m.target(in.TargetPartition())}
	pages := m.logPages(targets[0], w, valid, transaction{})
	if len(st.invalid) > 0 {
		targets = append(targets, m.target(invalid))
		pages = append(pages, m.logPages(targets[1], w, st.invalid, transaction{})...)
	}
	s.logPosition(in, st.next)
	m.writePages(pages)
	m.c.scheduled.Add(st.count())
	m.c.invalid.Add(int64(len(st.invalid)))
	for _, t := range targets {
		m.added(t)
	}
}

func (s *intakes) logPosition(in *intake, p position) {
	in.stored, in.skipTo, in.cancelling = p, 0, nil
	if !mem.Mutant("delay topic position not stored") {
		s.m.log(shard.Record{Key: in.key(), Value: wire.Append32(wire.Append64(nil, p.offset), p.epoch)})
	}
}

// sweep now and then forgets the routes of deleted topics, after a barrier as in dropDeleted.
func (s *intakes) sweep(now time.Duration) {
	if now < s.sweepAt {
		return
	}
	s.sweepAt = now + expiryInterval
	config := &s.m.c.config
	exists := func(r Route) bool {
		_, source := config.Leader(r.Source)
		_, target := config.Leader(r.TargetPartition())
		return source && (target || ClaimOf(config.Topics.Image(), r.Source).Route == r)
	}
	missing := slices.DeleteFunc(slices.Collect(maps.Keys(s.all)), exists)
	if len(missing) == 0 {
		return
	}
	slices.SortFunc(missing, compareRoutes)
	config.Barrier(func(err error) {
		s.m.shard.Post(func() {
			for _, r := range missing {
				if err == nil && !exists(r) {
					delete(s.all, r)
					s.m.shard.Append(shard.Record{Key: r.key()})
				}
			}
		})
	})
}
