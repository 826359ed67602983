package share

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	tickInterval = 250 * time.Millisecond
	retryPause   = 25 * time.Millisecond
)

// A machine is one group on one broker. Its fields belong to turn, except where noted.
type machine struct {
	*Service
	group  string
	task   *work.Task
	status atomic.Pointer[status] // for any goroutine

	mailboxMu sync.Mutex
	mailbox   []func() // bounded by the connections and the calls in flight

	now      mem.Now
	image    *coord.Image
	version  int64 // of the stored settings
	settings group.ShareSettings
	rules    queue.Rules
	watched  map[string]bool // its topics in Service.watchers
	tickedAt time.Duration
	stirred  bool // it has had more to do than wait since then
	tickAt   time.Duration
	wakeAt   time.Duration // the earliest time that a step of this turn waits for

	sessions   map[uint64]*session // by the hash of the member's id
	requests   []*request          // oldest first
	partitions []*partition
	byID       map[wire.PartitionID]*partition
	calls      []*call
	reader     reader
	store      store
	mover      mover
	letters    letterWatch
	surveyor   surveyor
	counter    groupCounter
	listing    listing
	leaders    int  // that a member may be fetching from
	backlog    bool // see brokerapi.SaveSharesResponse
}

func (s *Service) newMachine(name string) *machine {
	m := &machine{Service: s, group: name, sessions: map[uint64]*session{}, byID: map[wire.PartitionID]*partition{}, watched: map[string]bool{}}
	m.reader.m, m.letters.m, m.surveyor.m, m.listing.m = m, m, m, m
	m.counter = groupCounter{groups: &s.groups, name: name}
	m.task = s.queue.NewTask(m.turn)
	return m
}

// post runs f in the machine. Any goroutine may call it.
func (m *machine) post(f func()) {
	m.mailboxMu.Lock()
	m.mailbox = append(m.mailbox, f)
	m.mailboxMu.Unlock()
	m.task.Wake()
}

func (m *machine) hasMail() bool {
	m.mailboxMu.Lock()
	defer m.mailboxMu.Unlock()
	return len(m.mailbox) > 0
}

func (m *machine) turn() {
	m.mailboxMu.Lock()
	messages := m.mailbox
	m.mailbox = nil
	m.mailboxMu.Unlock()

	m.now, m.wakeAt, m.reader.decoded = m.Node.Now(), queue.Never, 0
	m.guard(m.follow)
	for _, f := range messages {
		m.guard(f)
	}
	m.guard(m.advance)
	if idle := len(m.sessions)+len(m.partitions)+len(m.requests)+len(m.calls)+m.listing.pending == 0 && m.mover.move == nil; idle && m.retire(m) {
		return
	}
	m.tickAt = m.nextTick()
	m.task.WakeAt(min(m.wakeAt, m.tickAt))
}

// guard discards what a panic may have left half changed. The stored states are whole.
func (m *machine) guard(step func()) {
	if !m.Work.Guard("a share group", step) {
		m.abandon(dataplane.ErrPanic)
	}
}

func (m *machine) abandon(err error) {
	for _, p := range m.partitions {
		m.unload(p, err)
	}
	for _, s := range m.sortedSessions() {
		m.endSession(s, err)
	}
	for _, r := range m.requests {
		r.fail(err)
	}
	m.requests, m.partitions = nil, nil
	clear(m.byID)
	m.unwatch()
}

// advance takes every step that is possible now. Requests come before the store, so
// that one write holds a fetch's acknowledgements and its new locks.
func (m *machine) advance() {
	if m.closed.Load() {
		m.abandon(wire.CodeShuttingDown)
		return
	}
	m.eachStream(func(s *stream) {
		if s.q.Expire(m.now.Mono) {
			s.partition.dry = false
		}
		for _, h := range s.q.Late {
			if late := m.sessions[h.Member]; late != nil && late.holder == h {
				late.pace.timedOut()
			}
		}
		s.q.Late = nil
	})
	m.letters.advance()
	for _, p := range m.partitions {
		m.endWaits(p)
	}
	m.serveRequests()
	m.moveLetters()
	m.surveyor.advance()
	m.reader.advance()
	m.eachStream(func(s *stream) {
		m.account(s)
		m.wakeBy(s.q.Deadline())
	})
	m.load()
	m.save()
}

// eachStream visits the loaded streams.
func (m *machine) eachStream(f func(*stream)) {
	for _, p := range m.partitions {
		for _, s := range p.streams {
			if s != nil && s.q != nil {
				f(s)
			}
		}
	}
}

func (m *machine) wakeBy(at time.Duration) { m.wakeAt = min(m.wakeAt, at) }

// due reports whether a time has come, and otherwise has the machine woken then.
func (m *machine) due(at time.Duration) bool {
	if m.now.Mono < at {
		m.wakeBy(at)
	}
	return m.now.Mono >= at
}

// follow applies new metadata, and does the periodic work.
func (m *machine) follow() {
	image, ticks := m.Node.Image(), m.now.Mono >= m.tickAt
	if image == m.image && !ticks {
		return
	}
	old, version := m.image, m.version
	m.image = image
	m.followSettings(old == nil)
	changed := m.version != version || m.concerned(old)
	m.stirred = changed || m.stirred && !ticks // the local replicas may lag behind the image
	if changed || ticks {
		m.followPartitions()
		for _, r := range m.requests { // so that a long poll reports a partition that has moved
			r.tried = false
		}
	}
	m.letters.followLog()
	for _, c := range slices.Clone(m.calls) {
		if m.leaderOf(c.about) != c.node {
			m.endCall(c, errMoved)
		}
	}
	if ticks {
		m.tickedAt = m.now.Mono
		m.expireSessions()
		m.eachStream(m.maintain)
		m.listing.advance()
		m.dropIdlePartitions()
		m.publish()
	}
}

func (m *machine) followSettings(first bool) {
	item, _ := m.image.Get(group.SettingsTable, m.group)
	old, changed := m.settings, first || item.Version != m.version
	if changed {
		m.version, m.settings = item.Version, group.SettingsOf(m.image, m.group).Share()
	}
	s := &m.settings
	window := s.MaxRecords
	if m.stats.tracked.Load() > maxTracked {
		window = minWindow
	}
	extended := m.image.Level() >= feature.StrictQueues
	if !changed && window == m.rules.MaxRecords && extended == m.rules.Extended {
		return
	}
	m.rules = queue.Rules{
		Lock: s.Lock, MaxDeliveries: s.MaxDeliveries, MaxRecords: window, Backoff: s.Backoff,
		ByKey: s.ByKey, Strict: s.Strict, DeadLetters: s.DeadLetters || s.Strict, Extended: extended,
	}
	m.eachStream(func(st *stream) {
		st.q.SetRules(m.rulesFor(st))
		if s.ReadCommitted != old.ReadCommitted {
			st.q.EvictAll()
		}
	})
}

// rulesFor divides maxTopicParked among a topic's partitions.
func (m *machine) rulesFor(s *stream) queue.Rules {
	rules := m.rules
	rules.NoticeGaps = rules.Strict && !s.isRedriven()
	if t := m.image.TopicByID(s.id.Topic); t != nil && rules.Extended {
		rules.MaxParked = min(maxTopicParked/len(t.States), state.MaxExtendedParked-state.MaxRecords)
	}
	return rules
}

func (m *machine) random() uint64 {
	id := m.NewID()
	return max(binary.LittleEndian.Uint64(id[:])^binary.LittleEndian.Uint64(id[8:]), 1)
}

// A call is a request to the leader of a partition, which ends early if that is replaced.
type call struct {
	about wire.PartitionID
	node  wire.NodeID
	done  func(error)
}

var (
	errMoved    = wire.Errorf(wire.CodeNotLeader, "the leader was replaced during the request")
	errNoLeader = wire.Errorf(wire.CodeOffline, "there is no leader")
)

func (m *machine) leaderOf(id wire.PartitionID) wire.NodeID {
	if p := m.image.Partition(id); p != nil {
		return p.Leader
	}
	return wire.NoNode
}

// begin registers a call. Unless that has no leader to go to, the caller sends it, and passes
// the outcome to finish on any goroutine. done runs in a later turn.
func (m *machine) begin(about wire.PartitionID, done func(error)) (_ wire.NodeID, finish func(error)) {
	c := &call{about, m.leaderOf(about), done}
	m.calls = append(m.calls, c)
	finish = func(err error) { m.post(func() { m.endCall(c, err) }) }
	if c.node == wire.NoNode {
		finish(errNoLeader)
	}
	return c.node, finish
}

func (m *machine) endCall(c *call, err error) {
	if i := slices.Index(m.calls, c); i >= 0 {
		m.calls = slices.Delete(m.calls, i, i+1)
		c.done(err)
	}
}

// callLeader is for responses that do not alias their frames. resp is valid only after a success.
func (m *machine) callLeader(about wire.PartitionID, req, resp wire.Message, done func(error)) {
	if to, finish := m.begin(about, done); to != wire.NoNode {
		m.Node.Net().Call(to, peer.Service, req, resp, finish)
	}
}

func (m *machine) callCoordinator(kind wire.CoordinatorKind, key string, req, resp wire.Message, done func(error)) {
	shard := wire.PartitionID{Topic: coord.GroupsTopic}
	if kind == wire.TxnCoordinator {
		shard.Topic = coord.TransactionsTopic
	}
	if t := m.image.TopicByID(shard.Topic); t != nil {
		shard.Partition = wire.ShardOf(key, len(t.States))
	} else if kind == wire.TxnCoordinator {
		m.Find(kind, key, func(wire.NodeID, int32, error) {}) // for the next attempt
	}
	m.callLeader(shard, req, resp, done)
}

// fetchOffsets fails unless resp has every offset of req.
func (m *machine) fetchOffsets(req *wire.OffsetFetchRequest, resp *wire.OffsetFetchResponse, done func(error)) {
	m.callCoordinator(wire.GroupCoordinator, req.Group, req, resp, func(err error) {
		if err == nil && len(resp.Offsets) != len(req.Partitions) {
			err = wire.CodeInternal
		}
		done(err)
	})
}
