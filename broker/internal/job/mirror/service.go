package mirror

import (
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Config connects the mirrors to their broker. No function may block.
type Config struct {
	Node      wire.NodeID
	Cluster   wire.UUID
	Work      *work.Set
	Wheel     *mem.Wheel
	Now       func() mem.Now
	Data      *dataplane.Plane
	Net       peer.Caller
	Dial      Dialer
	DialKafka KafkaDialer                              // nil: Kafka sources are refused
	Tokens    func(id, secret string) wire.TokenSource // nil: OAUTHBEARER is refused
	Logins    Logins
	Tier      *tier.Tier
	Trail     *audit.Trail
	Keys      *objstore.Keyring // encrypt the stored secrets

	Coordinators *coordinators.Set
	Store        shard.Config // of @mirrors

	Image      func() *coord.Image
	Stale      func() bool // the broker has lost touch with the controller
	Controller func() wire.NodeID
	Barrier    func(done func(error))
	Submit     Submit
	AlterACLs  func(who *admission.Caller, add, remove []wire.ACL, done func(error))
	// CallCoordinator sends a request with an empty response to the local coordinator of key.
	CallCoordinator func(kind wire.CoordinatorKind, key string, req wire.Message, done func(error))
	Tiered          bool // the broker has an object store
	// StateChanged is called on the controller when it has moved a mirror to a new state,
	// and with MirrorFailed for each topic that fails.
	StateChanged func(name string, state wire.MirrorState, failure string)
	// Overtaken is called on a partition's leader when it stores the partition's first gap,
	// or leaves out a record.
	Overtaken func(name, gap string)
}

// Submit has the controller decide a command.
type Submit func(coord.Command, func(coord.Result, error))

const (
	tickEvery   = 200 * time.Millisecond // between the retries of fetchers and reconcilers
	maxRequests = 256                    // administrative ones under way
)

// A host is a broker as the mirrors see it, with the queues that they share.
type host struct {
	Config
	// Each partition, connection and admitted request has one job at a time, which
	// bounds both queues.
	serial, pool *work.Queue
	coroutines   *task.Group // on serial
	requests     *mem.Budget
	closed       atomic.Bool
}

// newHost adds two queues to c.Work.
func newHost(c Config) *host {
	s := &host{Config: c, requests: mem.NewBudget(maxRequests)}
	s.serial = c.Work.NewQueue("mirror", 1, math.MaxInt32)
	s.pool = c.Work.NewDetachedQueue("mirror data", min(runtime.GOMAXPROCS(0), 16), math.MaxInt32)
	s.coroutines = s.serial.NewGroup()
	return s
}

// A Service runs a broker's part of all mirrors. Its methods are safe for
// concurrent use and do not block.
type Service struct {
	*host
	Source *Source
	task   *work.Task
	stats  atomic.Pointer[[]stats]
	bounds bounds

	// These belong to the serial queue.
	keepers *keepers
	garbage *collector
	checks  int // being served
	mirrors map[string]*mirror
	image   *coord.Image // that mirrors reflects
}

// A mirror is this broker's work for one version of a record.
type mirror struct {
	*instance
	fetcher    *runner
	reconciler *manager // it runs only on the controller
	trouble    trouble
}

// New returns a Service that starts its mirrors with the first Refresh.
func New(c Config) *Service {
	s := &Service{host: newHost(c), mirrors: map[string]*mirror{}}
	s.task = s.serial.NewTask(s.tick)
	s.keepers, s.garbage, s.Source = newKeepers(s.host, s.task), newCollector(s.host), newSource(s.host)
	return s
}

// Refresh is called when the metadata has changed.
func (s *Service) Refresh() {
	s.keepers.store.Refresh()
	s.task.Wake()
}

// Close stops the mirrors.
func (s *Service) Close() {
	s.closed.Store(true)
	s.keepers.store.Close()
	s.task.Wake()
}

func (s *host) post(f func()) { s.serial.Submit(f, nil) }

// then returns a callback that continues with f on the serial queue.
func (s *host) then(f func(error)) func(error) {
	return func(err error) { s.post(func() { f(err) }) }
}

func (s *host) goCommit(by Submit, cmd coord.Command, done func(error)) {
	by(cmd, func(_ coord.Result, err error) { s.then(done)(err) })
}

func (s *Service) names() []string { return slices.Sorted(maps.Keys(s.mirrors)) }

func (s *Service) tick() {
	if image := s.Image(); image != s.image || s.closed.Load() {
		s.image = image
		s.replaceMirrors()
		s.garbage.follow(image)
	}
	if len(s.mirrors) > 0 {
		s.task.WakeAt(s.Now().Mono + tickEvery)
	}
	var instances []*instance
	for _, name := range s.names() {
		instances = append(instances, s.mirrors[name].instance)
	}
	s.keepers.tick(s.image, instances)
	var all []stats
	for _, name := range s.names() {
		m := s.mirrors[name]
		m.fetcher.tick()
		if s.Controller() == s.Node {
			m.reconciler.tick()
		}
		all = append(all, m.stats(s.keepers.find(name)))
	}
	s.stats.Store(&all)
}

// newMirror continues the figures of previous, which may be nil.
func (s *Service) newMirror(rec record, previous *mirror) *mirror {
	in := newInstance(s.host, rec)
	m := &mirror{instance: in, fetcher: newRunner(in, &s.bounds), reconciler: newManager(in)}
	if previous != nil {
		m.fetcher.succeed(previous.fetcher)
	}
	return m
}

// replaceMirrors gives each version of a record a new mirror, so that nothing
// begun for an earlier state continues.
func (s *Service) replaceMirrors() {
	next := map[string]*mirror{}
	for item := range s.image.Items(mirrorsTable, "") {
		if s.closed.Load() {
			break
		}
		r := s.mirrors[item.Key]
		if r == nil || r.version != item.Version {
			r = s.newMirror(readRecord(item), r)
		}
		r.fetcher.refresh(s.image)
		next[item.Key] = r
	}
	for _, name := range s.names() {
		if r := s.mirrors[name]; next[name] != r {
			r.close()
			if next[name] == nil || next[name].id != r.id {
				s.bounds.drop(r.id)
			}
		}
	}
	s.mirrors = next
}

// maxParallel is how many calls of each run at a time.
const maxParallel = 16

// each calls f for all items, and returns the first error.
func each[T any](co *task.Coro, items []T, f func(*task.Coro, T) error) error {
	return task.Each(co, maxParallel, items, f)
}

func (s *host) commit(co *task.Coro, by Submit, cmd coord.Command) error {
	_, err := task.Await(co, func(done func(coord.Result, error)) { by(cmd, done) })
	return err
}

// callPeer sends req to a broker of this cluster. The response must have no byte slices.
func (s *host) callPeer(co *task.Coro, node wire.NodeID, req, resp wire.Message) error {
	return co.Wait(func(done func(error)) { s.Net.Call(node, peer.Service, req, resp, done) })
}

// onPool waits while the pool runs f.
func (s *host) onPool(co *task.Coro, f func() error) error {
	return co.Wait(func(done func(error)) {
		s.pool.Submit(func() { done(f()) }, func() { done(task.ErrPanic) })
	})
}

// about adds a subject to err, unless it is nil.
func about(subject string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", subject, err)
}

// onSuccess returns a callback that passes an error to fail, and otherwise calls f.
func onSuccess(fail func(error), f func()) func(error) {
	return func(err error) {
		if err != nil {
			fail(err)
			return
		}
		f()
	}
}
