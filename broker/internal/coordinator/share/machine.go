package share

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

const (
	tickInterval = 250 * time.Millisecond
	retryPause   = 25 * time.Millisecond
)

// A machine is one group on one broker. It runs its parts in turns, on one goroutine at a time.
// Each part owns its state, and uses only the parts that are listed before it.
type machine struct {
	env
	calls      callTable
	partitions partitionSet
	sessions   sessionTable
	store      store
	reader     reader
	dispatcher dispatcher
	letters    letterWatch
	mover      mover
	surveyor   surveyor
	listing    listing

	settingsVersion int64
	settingsLevel   coord.Level // which decides on the defaults
	ticker          ticker
	status          atomic.Pointer[status] // for any goroutine
}

func (s *Service) newMachine(name string) *machine {
	m := &machine{env: env{Service: s, group: name, counter: groupCounter{groups: &s.groups, name: name}}}
	m.task = s.queue.NewTask(m.turn)
	e, calls, partitions := &m.env, &m.calls, &m.partitions
	m.calls = callTable{env: e}
	m.partitions = partitionSet{env: e, byID: map[wire.PartitionID]*partition{}, watched: map[string]bool{}}
	m.sessions = sessionTable{env: e, partitions: partitions, byMember: map[uint64]*session{}}
	m.store = store{env: e, calls: calls, partitions: partitions, sessions: &m.sessions}
	m.reader = reader{env: e, calls: calls, partitions: partitions, store: &m.store}
	m.dispatcher = dispatcher{env: e, partitions: partitions, sessions: &m.sessions, store: &m.store, reader: &m.reader}
	m.letters = letterWatch{env: e, calls: calls, partitions: partitions}
	m.mover = mover{env: e, calls: calls, partitions: partitions, letters: &m.letters}
	m.surveyor = surveyor{env: e, calls: calls, partitions: partitions}
	m.listing = listing{env: e, partitions: partitions}
	return m
}

func (m *machine) turn() {
	messages := m.mailbox.popAll()
	m.now, m.wakeAt, m.reader.decoded = m.Node.Now(), queue.Never, 0
	m.guard(m.follow)
	for _, f := range messages {
		m.guard(f)
	}
	m.guard(m.advance)
	if m.idle() && m.retire(m) {
		return
	}
	m.scheduleTick()
	m.task.WakeAt(min(m.wakeAt, m.ticker.next))
}

func (m *machine) idle() bool {
	held := len(m.sessions.byMember) + len(m.partitions.list) + len(m.dispatcher.requests) + len(m.calls.pending)
	return held+m.listing.pending == 0 && m.mover.move == nil
}

// guard runs a step, and discards what a panic in it may have left half changed. The stored states are whole.
func (m *machine) guard(step func()) {
	if !m.Work.Guard("a share group", step) {
		m.abandon(dataplane.ErrPanic)
	}
}

// abandon unloads all partitions, and fails all sessions and requests.
func (m *machine) abandon(err error) {
	m.partitions.clear(err)
	for _, s := range m.sessions.sorted() {
		m.sessions.end(s, err)
	}
	m.dispatcher.failAll(err)
}

func (m *machine) accept(req *Request, done func(*Response, error)) {
	if m.dispatcher.accept(req, done) {
		m.mover.noteConsumer(req.Caller)
	}
}

// advance takes every step that is possible now. Requests come before the store, so
// that one write holds a fetch's acknowledgements and its new locks.
func (m *machine) advance() {
	if m.closed.Load() {
		m.abandon(wire.CodeShuttingDown)
		return
	}
	m.partitions.eachStream(m.expire)
	m.letters.advance()
	m.dispatcher.advance()
	m.mover.advance()
	m.surveyor.advance()
	m.reader.advance()
	m.partitions.eachStream(func(s *stream) {
		m.partitions.account(s)
		m.wakeBy(s.q.Deadline())
	})
	m.store.load()
	if !m.store.ready() {
		return
	}
	if !m.store.needed() {
		m.dispatcher.endLingers()
	}
	m.store.maybeSave()
}

// expire ends the locks and back-offs of a stream that have run out.
func (m *machine) expire(s *stream) {
	if s.q.Expire(m.now.Mono) {
		s.partition.dry = false
	}
	for _, h := range s.q.Late {
		if late := m.sessions.find(h); late != nil {
			late.pace.timedOut()
		}
	}
	s.q.Late = nil
}

// follow applies new metadata, and does the periodic work.
func (m *machine) follow() {
	image, ticks := m.Node.Image(), m.now.Mono >= m.ticker.next
	if image == m.image && !ticks {
		return
	}
	old, version := m.image, m.settingsVersion
	m.image = image
	m.followSettings(old == nil)
	changed := m.settingsVersion != version || m.partitions.changedSince(old)
	m.ticker.busy = changed || m.ticker.busy && !ticks // the local replicas may lag behind the image
	if changed || ticks {
		m.partitions.followAll()
		m.dispatcher.retryAll() // so that a long poll reports a partition that has moved
	}
	m.letters.followLog()
	m.calls.endMoved()
	if ticks {
		m.ticker.last = m.now.Mono
		m.sessions.expire()
		m.partitions.eachStream(m.partitions.maintain)
		m.listing.advance()
		m.partitions.dropIdle()
		m.publish()
	}
}

func (m *machine) followSettings(first bool) {
	item, _ := m.image.Get(group.SettingsTable, m.group)
	old, changed := m.settings, first || item.Version != m.settingsVersion || m.image.Level() != m.settingsLevel
	if changed {
		m.settingsLevel = m.image.Level()
		m.settingsVersion, m.settings = item.Version, group.SettingsOf(m.image, m.group).Share()
	}
	s := &m.settings
	window := s.MaxRecords
	if m.stats.tracked.Load() > maxTracked {
		window = minWindow
	}
	notices := s.Strict || s.DeadLetters && m.image.Level() >= feature.SafeTopicDefaults
	if !changed && window == m.rules.MaxRecords && notices == m.rules.Notices {
		return
	}
	m.rules = queue.Rules{
		Lock: s.Lock, MaxDeliveries: s.MaxDeliveries, MaxRecords: window, Backoff: s.Backoff,
		ByKey: s.ByKey, Strict: s.Strict, DeadLetters: s.DeadLetters || s.Strict, Notices: notices, Filter: s.Filter,
	}
	m.partitions.eachStream(func(st *stream) {
		st.q.SetRules(m.rulesFor(st))
		if s.ReadCommitted != old.ReadCommitted {
			st.q.Cache.Clear()
		}
	})
}

// rulesFor returns the rules of a stream's queue. It divides maxTopicParked among the topic's partitions.
func (e *env) rulesFor(s *stream) queue.Rules {
	rules := e.rules
	rules.NoticeGaps = rules.Notices && !s.isRedriven()
	if s.isRedriven() {
		rules.Filter = nil
	}
	if t := e.image.TopicByID(s.id.Topic); t != nil {
		rules.MaxParked = min(maxTopicParked/len(t.States), state.MaxExtendedParked-state.MaxRecords)
	}
	return rules
}
