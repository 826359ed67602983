package share

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// idleAfter is for how long a partition is kept without sessions, locks or dead letters.
const idleAfter = 2 * time.Second

// The streams of a partition.
const (
	source = iota
	redriven
)

// A partition is one that the group reads, and this broker may lead.
type partition struct {
	id       wire.PartitionID
	streams  [2]*stream // nil while it is not led here, or has no retry topic
	err      error      // why it is not led here
	sessions int
	usedAt   time.Duration
	first    int           // the stream that the next fetch tries first
	dry      bool          // it has no record for a member without inherited locks
	fullFrom time.Duration // since when a full window has kept it dry; 0: it does not

	waiter     repl.Waiter // for new records
	waiting    bool
	awaitAfter time.Duration
}

// A stream is a queue with its place in the store. It serves one load.
type stream struct {
	id        wire.PartitionID
	partition *partition
	lineage   [2]wire.Epoch // of the latest loss and rewind
	q         *queue.Queue  // nil until it is loaded
	closed    error

	token      uint64
	wanted     bool // by a request; see mayLoad
	loading    bool
	loadAfter  time.Duration
	moving     bool   // a transaction is storing its state
	saved      uint64 // of q.Changes
	sent       uint64 // likewise
	awaited    uint64 // by a request
	savedAt    time.Duration
	checkAt    time.Duration // when to ask whether the token is still valid
	savedStart wire.Offset
	trimmed    wire.Offset
	end        wire.Offset // of the log, at the last look
	reading    bool
	warm       bool   // readAhead has served the last fetch, so new records are left to the next one
	savedTable string // the state.TableOf that the coordinator has

	// Strict order.
	watched    bool        // every letter below letterWatch.next has been noted
	reconciled wire.Offset // the progress of its last complete round; -1: none since it is watched
	settling   settling
	behind     int           // the partition that held up the scan at the last survey
	fencedFrom time.Duration // since when the scan has been held up so; 0: it is not

	tracked, cached    int // as added to the service's totals
	storing, receiving trouble
}

func (s *stream) isRedriven() bool { return s.id != s.partition.id }

// await returns the change that a response must wait for.
func (s *stream) await() uint64 {
	s.awaited = s.q.Changes()
	return s.awaited
}

// partition returns the one with that id, which it adds if necessary.
func (m *machine) partition(id wire.PartitionID) *partition {
	p := m.byID[id]
	if p == nil {
		p = &partition{id: id, first: redriven}
		p.waiter.Wake = func() { m.post(func() { p.waiting, p.dry = false, false }) }
		m.byID[id], m.partitions = p, append(m.partitions, p)
		m.followPartition(p)
	}
	p.usedAt = m.now.Mono
	return p
}

func (p *partition) want() {
	for _, s := range p.streams {
		if s != nil {
			s.wanted = true
		}
	}
}

var errReloading = wire.Errorf(wire.CodeNotLeader, "the share group's state in the partition is being loaded again")

func (m *machine) followPartitions() {
	for _, p := range m.partitions {
		m.followPartition(p)
	}
}

// followPartition opens and closes the streams that the metadata calls for.
func (m *machine) followPartition(p *partition) {
	p.dry = false
	t, err := m.image.Resolve(p.id)
	var v *repl.View
	var retryTopic string
	if err == nil {
		retryTopic = wire.RetryTopic(m.group, t.Name)
		m.watch(t.Name, retryTopic)
		v, _, err = m.Data.Reader(p.id)
	}
	if p.err = err; err != nil {
		m.unload(p, err)
		return
	}
	ids := [2]wire.PartitionID{source: p.id}
	if retries := m.image.Topic(retryTopic); retries != nil && int(p.id.Partition) < len(retries.States) {
		ids[redriven] = wire.PartitionID{Topic: retries.ID, Partition: p.id.Partition}
	}
	for i, id := range ids {
		if s := p.streams[i]; s != nil && (s.id != id || s.lineage != m.lineage(id)) {
			m.closeStream(s, errReloading)
			if main := p.streams[source]; main != nil && main.q != nil && main.q.Waiting() > 0 { // it refers to offsets of s
				m.reload(main)
			}
		}
		if p.streams[i] == nil && id.Topic != 0 {
			p.streams[i] = &stream{id: id, partition: p, lineage: m.lineage(id)}
		}
	}
	if q := p.streams[source].q; q != nil {
		q.DropBelow(v.Start)
	}
}

// lineage changes when offsets may have come to hold other records.
func (m *machine) lineage(id wire.PartitionID) [2]wire.Epoch {
	rewind, _ := m.image.Rewind(id)
	return [2]wire.Epoch{m.image.Partition(id).LossEpoch, rewind}
}

func (m *machine) closeStream(s *stream, err error) {
	if s.closed != nil {
		return
	}
	if s.q != nil {
		m.stats.count(s, &m.counter)
	}
	m.stats.tracked.Add(-int64(s.tracked))
	m.stats.cached.Add(-int64(s.cached))
	s.closed = err
	s.partition.streams[slices.Index(s.partition.streams[:], s)] = nil
}

// reload replaces a stream whose memory may differ from the store.
func (m *machine) reload(s *stream) {
	if s.closed == nil {
		m.closeStream(s, errReloading)
		m.followPartition(s.partition)
	}
}

func (m *machine) unload(p *partition, err error) {
	for _, s := range p.streams {
		if s != nil {
			m.closeStream(s, err)
		}
	}
	if p.waiting && p.waiter.Cancel() {
		p.waiting = false
	}
}

func (m *machine) dropIdlePartitions() {
	busy := func(s *stream) bool {
		return s != nil && (s.loading || s.q != nil &&
			(s.moving || s.q.Dead() > 0 || s.q.Changes() > s.saved || s.q.Holds(func(state.Holder) bool { return true })))
	}
	before := len(m.partitions)
	m.partitions = slices.DeleteFunc(m.partitions, func(p *partition) bool {
		if p.sessions > 0 || m.now.Mono-p.usedAt < idleAfter || slices.ContainsFunc(p.streams[:], busy) {
			return false
		}
		m.unload(p, errReloading)
		delete(m.byID, p.id)
		return true
	})
	if len(m.partitions) < before {
		m.unwatch()
		m.followPartitions()
	}
}

// maintain is the periodic work for a stream. A retry topic has no retention, so it is trimmed.
func (m *machine) maintain(s *stream) {
	s.q.Evict(m.now.Mono)
	s.settling.fresh = false
	if !s.isRedriven() || m.image.TopicByID(s.id.Topic).Config.Mirror != coord.MirrorNone { // a failback may void the progress
		return
	}
	if to := m.leaderOf(s.id); s.savedStart > s.trimmed && to != wire.NoNode {
		s.trimmed = s.savedStart
		req := &wire.TrimRequest{Topic: s.id.Topic, Partition: s.id.Partition, Before: s.savedStart}
		m.Node.Net().Call(to, peer.Service, req, new(wire.TrimResponse), func(err error) {
			if wire.CodeOf(err).Retriable() { // a hold refuses for good
				m.post(func() { s.trimmed = 0 })
			}
		})
	}
}

// account adds a stream to the service's totals, and empties its cache if those are too high.
func (m *machine) account(s *stream) {
	m.stats.count(s, &m.counter)
	if s.cached > 0 && m.stats.cached.Load() > m.Data.Responses.Max()/2 {
		s.q.EvictAll()
		m.stats.count(s, &m.counter)
	}
}
