package inject

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	table, key = "dev.faults", "state"

	retryPause     = 10 * time.Millisecond
	requestTimeout = 10 * time.Second
)

// A Service injects faults into one broker. Its methods are safe for concurrent use and do not block.
type Service struct {
	Coordinators *coordinators.Set // set before the first request

	host      fault.Host
	node      *node.Node
	admission *admission.Controller
	ctx       context.Context
	cancel    context.CancelFunc
	state     atomic.Pointer[fault.State] // immutable

	mu       sync.Mutex
	version  int64 // of the item that state is from
	throttle int   // id of the one in force, or 0
	refusals int64 // their count when it began
}

// New returns a service with the stored faults in force.
func New(host fault.Host, n *node.Node, a *admission.Controller) *Service {
	s := &Service{host: host, node: n, admission: a}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.state.Store(new(fault.State))
	s.Changed(n.Image())
	return s
}

// Close fails the requests in progress.
func (s *Service) Close() { s.cancel() }

// load returns the stored state and its version. An unreadable one counts as empty.
func load(image *coord.Image) (*fault.State, int64) {
	item, ok := image.Get(table, key)
	if !ok {
		return new(fault.State), coord.Absent
	}
	var state fault.State
	if json.Unmarshal(item.Value, &state) != nil {
		state = fault.State{}
	}
	return &state, item.Version
}

// Changed takes in new metadata.
func (s *Service) Changed(image *coord.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if item, _ := image.Get(table, key); item.Version <= s.version {
		return
	}
	state, version := load(image)
	s.version = version
	s.state.Store(state)
	var throttle fault.Fault
	if f := state.Throttle(); f != nil {
		throttle = *f
	}
	if throttle.ID != s.throttle {
		s.throttle, s.refusals = throttle.ID, s.admission.Refusals(wire.LimitTenantBytes)
		s.admission.ThrottleClients(throttle.Rate)
	}
}

// throttled reports whether that throttle has slowed a client of this broker.
func (s *Service) throttled(id int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.throttle == id && s.admission.Refusals(wire.LimitTenantBytes) > s.refusals
}

// DelayTime converts a real time to the delay clock, both in Unix milliseconds.
func (s *Service) DelayTime(wall int64) int64 { return s.state.Load().DelayTime(wall) }

// Health warns of faults that a test has left behind.
func (s *Service) Health(r *health.Report) {
	if s.node.Coord().Controller() != r.Node {
		return
	}
	state := s.state.Load()
	if f := state.Find(fault.Fault.Active); f != nil {
		r.Warning("fault_injected", fmt.Sprintf("the fault %v is active", f), "teralog dev fault clear")
	}
	if ahead := state.Ahead(); ahead > 0 {
		r.Warning("fault_injected", fmt.Sprintf("the delay clock is %v ahead", ahead), "teralog dev fault reset-clock")
	}
}

// Committed tells done whether to lose the response to a successful commit.
func (s *Service) Committed(kind fault.Kind, name string, done func(lose bool)) {
	if s.state.Load().Armed(kind, name) == nil {
		done(false)
		return
	}
	go func() {
		occasion, lose := rand.Text(), false
		// An error is a shutdown. A claim may then have been stored, so its response stays lost.
		s.update(s.ctx, func(state *fault.State) error {
			lose = state.Claim(kind, name, occasion)
			return nil
		})
		done(lose)
	}()
}

// update changes the stored state. change is repeated after a conflict or an unknown outcome.
func (s *Service) update(ctx context.Context, change func(*fault.State) error) error {
	for {
		err := s.tryUpdate(ctx, change)
		if err == nil || ctx.Err() != nil || !wire.CodeOf(err).Retriable() && !errors.Is(err, wire.CodeConflict) {
			return err
		}
		time.Sleep(retryPause)
	}
}

func (s *Service) tryUpdate(ctx context.Context, change func(*fault.State) error) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	state, version := load(s.node.Image())
	before, _ := json.Marshal(state)
	if err := change(state); err != nil {
		return err
	}
	after, _ := json.Marshal(state)
	if bytes.Equal(before, after) {
		return nil
	}
	put := coord.Put{Ops: []coord.Op{{Table: table, Key: key, Value: after, Expect: version}}}
	if _, err := await(ctx, func(done func(coord.Result, error)) { s.node.Submit(put, done) }); err != nil {
		return err
	}
	return s.catchUp(ctx)
}

// catchUp puts all committed changes in force.
func (s *Service) catchUp(ctx context.Context) error {
	_, err := await(ctx, task.NoValue(s.node.Barrier))
	s.Changed(s.node.Image())
	return err
}

// await starts an operation and waits for its callback.
func await[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	return task.Block(ctx, nil, wire.Errorf(wire.CodeTimeout, "the broker is stopping or has no majority"), start)
}
