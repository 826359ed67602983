package share

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// idleAfter is for how long a partition is kept without sessions, locks or dead letters.
const idleAfter = 2 * time.Second

// leavingFor is how long a member gets no new records after the coordinator has said that it is leaving a partition.
// It may be assigned the partition again, which only the save of another hand-out reveals.
const leavingFor = 250 * time.Millisecond

// The streams of a partition.
const (
	source = iota
	redriven
)

// A partition is a partition that the group reads, and that this broker may lead.
type partition struct {
	id       wire.PartitionID
	streams  [2]*stream // nil while it is not led here, or has no retry topic
	err      error      // why it is not led here
	sessions int
	usedAt   time.Duration
	first    int           // the stream that the next fetch tries first
	dry      bool          // it has no record for a member without inherited locks
	fullFrom time.Duration // since when a full window has kept it dry; 0: it does not

	leaving map[uint64]time.Duration // by member: when the coordinator last named it as leaving

	waiter     repl.Waiter // for new records
	waiting    bool
	awaitAfter time.Duration
}

// noteLeaving takes the members that a response of the coordinator has named as leaving.
func (p *partition) noteLeaving(members []uint64, now time.Duration) {
	maps.DeleteFunc(p.leaving, func(_ uint64, at time.Duration) bool { return now-at > storeTimeout }) // no hand-out waits longer
	for _, member := range members {
		if p.leaving == nil {
			p.leaving = map[uint64]time.Duration{}
		}
		p.leaving[member] = now
	}
}

// want notes that a request has asked for the partition.
func (p *partition) want() {
	for _, s := range p.streams {
		if s != nil {
			s.saves.wanted = true
		}
	}
}

func (p *partition) loaded() bool {
	main, retries := p.streams[source], p.streams[redriven]
	return main != nil && main.q != nil && (retries == nil || retries.q != nil)
}

// A partitionSet holds the partitions of a group on this broker, and opens and closes their streams.
type partitionSet struct {
	*env
	list    []*partition // in order of their first use
	byID    map[wire.PartitionID]*partition
	watched map[string]bool // the topics under which the machine is in Service.watchers
}

// eachStream visits the loaded streams.
func (ps *partitionSet) eachStream(f func(*stream)) {
	for _, p := range ps.list {
		for _, s := range p.streams {
			if s != nil && s.q != nil {
				f(s)
			}
		}
	}
}

// hasRecords reports whether a fetch might get records.
func (ps *partitionSet) hasRecords() bool {
	return slices.ContainsFunc(ps.list, func(p *partition) bool { return !p.dry && p.sessions > 0 && p.loaded() })
}

// unlock ends the deliveries to the holders that match.
func (ps *partitionSet) unlock(matches func(state.Holder) bool) {
	ps.eachStream(func(s *stream) {
		s.q.Unlock(matches, ps.now.Mono)
		s.partition.dry = false
	})
}

// use returns a partition, which it adds if necessary, and keeps it for idleAfter.
func (ps *partitionSet) use(id wire.PartitionID) *partition {
	p := ps.byID[id]
	if p == nil {
		p = &partition{id: id, first: redriven}
		p.waiter.Wake = func() { ps.post(func() { p.waiting, p.dry = false, false }) }
		ps.byID[id] = p
		ps.list = append(ps.list, p)
		ps.follow(p)
	}
	p.usedAt = ps.now.Mono
	return p
}

var errReloading = wire.Errorf(wire.CodeNotLeader, "the share group's state in the partition is being loaded again")

func (ps *partitionSet) followAll() {
	for _, p := range ps.list {
		ps.follow(p)
	}
}

// follow opens and closes the streams that the metadata calls for.
func (ps *partitionSet) follow(p *partition) {
	p.dry = false
	t, err := ps.image.Resolve(p.id)
	var v *repl.View
	var retryTopic string
	if err == nil {
		retryTopic = wire.RetryTopic(ps.group, t.Name)
		ps.watch(t.Name, retryTopic)
		v, _, err = ps.Data.Reader(p.id)
	}
	p.err = err
	if err != nil {
		ps.unload(p, err)
		return
	}
	ids := [2]wire.PartitionID{source: p.id}
	if retries := ps.image.Topic(retryTopic); retries != nil && int(p.id.Partition) < len(retries.States) {
		ids[redriven] = wire.PartitionID{Topic: retries.ID, Partition: p.id.Partition}
	}
	for i, id := range ids {
		if s := p.streams[i]; s != nil && (s.id != id || s.lineage != ps.lineage(id)) {
			ps.closeStream(s, errReloading)
			if main := p.streams[source]; main != nil && main.q != nil && main.q.Waits.Len() > 0 { // its waiting keys refer to offsets of s
				ps.reload(main)
			}
		}
		if p.streams[i] == nil && id.Topic != 0 {
			p.streams[i] = &stream{id: id, partition: p, lineage: ps.lineage(id)}
		}
	}
	if q := p.streams[source].q; q != nil {
		q.DropBelow(v.Start)
	}
}

func (ps *partitionSet) closeStream(s *stream, err error) {
	if s.closed != nil {
		return
	}
	if s.q != nil {
		ps.stats.count(s, &ps.counter)
	}
	ps.stats.tracked.Add(-int64(s.counted.tracked))
	ps.stats.cached.Add(-int64(s.counted.cached))
	s.closed = err
	s.partition.streams[slices.Index(s.partition.streams[:], s)] = nil
}

// reload replaces a stream whose memory may differ from the store.
func (ps *partitionSet) reload(s *stream) {
	if s.closed == nil {
		ps.closeStream(s, errReloading)
		ps.follow(s.partition)
	}
}

func (ps *partitionSet) unload(p *partition, err error) {
	for _, s := range p.streams {
		if s != nil {
			ps.closeStream(s, err)
		}
	}
	if p.waiting && p.waiter.Cancel() {
		p.waiting = false
	}
}

// clear removes all partitions.
func (ps *partitionSet) clear(err error) {
	for _, p := range ps.list {
		ps.unload(p, err)
	}
	ps.list = nil
	clear(ps.byID)
	ps.unwatch()
}

func (ps *partitionSet) dropIdle() {
	busy := func(s *stream) bool {
		return s != nil && (s.saves.loading || s.q != nil &&
			(s.saves.moving || s.q.Dead() > 0 || s.unsaved() || s.q.HasLocks()))
	}
	before := len(ps.list)
	ps.list = slices.DeleteFunc(ps.list, func(p *partition) bool {
		if p.sessions > 0 || ps.now.Mono-p.usedAt < idleAfter || slices.ContainsFunc(p.streams[:], busy) {
			return false
		}
		ps.unload(p, errReloading)
		delete(ps.byID, p.id)
		return true
	})
	if len(ps.list) < before {
		ps.unwatch()
		ps.followAll()
	}
}

// maintain is the periodic work for a stream. A retry topic has no retention, so it is trimmed.
func (ps *partitionSet) maintain(s *stream) {
	s.q.Evict(ps.now.Mono)
	s.waits.settling.fresh = false
	if !s.isRedriven() || ps.image.TopicByID(s.id.Topic).Config.Mirror != coord.MirrorNone { // a failback may void the progress
		return
	}
	if to := ps.leaderOf(s.id); s.saves.savedStart > s.saves.trimmed && to != wire.NoNode {
		s.saves.trimmed = s.saves.savedStart
		req := &wire.TrimRequest{Topic: s.id.Topic, Partition: s.id.Partition, Before: s.saves.savedStart}
		ps.Node.Net().Call(to, peernet.Service, req, new(wire.TrimResponse), func(err error) {
			if wire.CodeOf(err).Retriable() { // a hold refuses for good
				ps.post(func() { s.saves.trimmed = 0 })
			}
		})
	}
}

// account adds a stream to the service's totals, and empties its cache if the broker's caches are too large.
func (ps *partitionSet) account(s *stream) {
	ps.stats.count(s, &ps.counter)
	if s.counted.cached > 0 && ps.stats.cached.Load() > ps.Data.Responses.Max()/2 {
		s.q.Cache.Clear()
		ps.stats.count(s, &ps.counter)
	}
}
