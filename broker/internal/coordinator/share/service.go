package share

import (
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Limits of one broker, inclusive.
const (
	maxSessions          = 1 << 14
	maxSessionPartitions = 1 << 18 // in all of them
	maxRefusedPartitions = 1 << 16 // likewise, that are unknown or denied
	maxReads             = 128     // in flight; each may decode a few MiB
	// Beyond maxTracked records, each window shrinks to minWindow.
	maxTracked = 4 << 20
	minWindow  = 100
)

// maxTopicParked bounds a group's parked keys in a topic, apart from those behind dead letters.
// An outage fills them all, and mirrors and backups copy a group's states whole.
const maxTopicParked = 1 << 17

// Config connects a Service to its broker.
type Config struct {
	Node       *node.Node
	Data       *dataplane.Plane
	Work       *work.Set
	NewID      func() wire.UUID
	TxnTimeout time.Duration

	// Find creates the internal topic of a kind of coordinator, if necessary.
	Find func(kind wire.CoordinatorKind, key string, done func(wire.NodeID, int32, error))
	// Abort aborts a producer's open transaction, if it has one.
	Abort func(wire.ProducerID)
	// Prepare gives a group its dead-letter topic and the retry topic for a source. consumer may be nil.
	Prepare func(consumer *admission.Caller, group, source string, done func(error))
}

// A Service is a broker's part in share groups. Its methods are safe for concurrent use, do
// not block, and call their callbacks once.
type Service struct {
	Config
	queue  *work.Queue
	stats  stats
	groups countedGroups
	closed atomic.Bool

	sessionBudget, entryBudget, refusedBudget, readBudget *mem.Budget // see maxSessions and the limits after it

	mu        sync.RWMutex
	machines  map[string]*machine
	watchers  map[string]map[string]*work.Task // of the machines, by topic and group
	refreshed *coord.Image
}

// New adds a queue to c.Work.
func New(c Config) *Service {
	return &Service{
		Config: c, queue: c.Work.NewDetachedQueue("a share group", max(runtime.GOMAXPROCS(0), 4), 0),
		sessionBudget: mem.NewBudget(maxSessions), entryBudget: mem.NewBudget(maxSessionPartitions),
		refusedBudget: mem.NewBudget(maxRefusedPartitions), readBudget: mem.NewBudget(maxReads),
		machines: map[string]*machine{}, watchers: map[string]map[string]*work.Task{},
		groups: countedGroups{byName: map[string]*groupCounts{}},
	}
}

// in runs f in the machine of a group. Unless it may create one, it returns whether there is one.
func (s *Service) in(group string, create bool, f func(*machine)) bool {
	s.mu.RLock()
	m := s.machines[group]
	if m != nil {
		m.post(func() { f(m) })
	}
	if s.mu.RUnlock(); m != nil || !create {
		return m != nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if m = s.machines[group]; m == nil {
		m = s.newMachine(group)
		s.machines[group] = m
	}
	m.post(func() { f(m) })
	return true
}

// retire removes an idle machine, unless a message has just arrived.
func (s *Service) retire(m *machine) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !m.mailbox.empty() {
		return false
	}
	if s.machines[m.group] == m {
		delete(s.machines, m.group)
	}
	m.counter.release(m.now.Mono)
	return true
}

func (s *Service) all() (machines []*machine) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, name := range slices.Sorted(maps.Keys(s.machines)) {
		machines = append(machines, s.machines[name])
	}
	return machines
}

// Serve applies a request's acknowledgements, and then waits for records if it asks for any.
// The request belongs to the service until done is called.
func (s *Service) Serve(req *Request, done func(*Response, error)) {
	if !s.in(req.Group, req.Epoch == OpenEpoch, func(m *machine) { m.accept(req, done) }) {
		done(nil, ErrNoSession)
	}
}

// Return takes back the records of a response that could not be sent. It keeps the slice of deliveries.
func (s *Service) Return(group string, resp Response) {
	s.in(group, false, func(m *machine) { resp.takeBack(m.now.Mono) })
}

// Disconnect ends a session whose connection has closed.
func (s *Service) Disconnect(group string, session state.Holder) {
	s.in(group, false, func(m *machine) { m.sessions.disconnect(session) })
}

// Resume loads partitions for the sake of their dead letters.
func (s *Service) Resume(req peer.ResumeSharesRequest) {
	s.in(req.Group, true, func(m *machine) {
		for _, id := range req.Partitions {
			m.partitions.use(id)
		}
	})
}

// Close fails waiting requests and refuses new ones.
func (s *Service) Close() {
	s.closed.Store(true)
	for _, m := range s.all() {
		m.task.Wake()
	}
}
