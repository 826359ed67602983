package activity

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/tenants"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

const (
	minWindow, maxWindow = 100 * time.Millisecond, 10 * time.Second // well below the time-out of calls between brokers

	maxRows         = manageapi.MaxActivityRows
	maxMeasurements = 16 // in progress on one broker
)

var errBusy error = &wire.Error{Code: wire.CodeBusy, Message: "too many measurements are in progress", RetryAfter: time.Second}

// A Service serves measurements. Its methods are safe for concurrent use and never block.
type Service struct {
	cluster *admin.Service
	data    *dataplane.Plane
	tenants *tenants.Service
	queue   *work.Queue
	running atomic.Int32
}

// New returns the service of a broker.
func New(cluster *admin.Service, data *dataplane.Plane, tenants *tenants.Service) *Service {
	return &Service{cluster: cluster, data: data, tenants: tenants, queue: data.Work.NewQueue("a measurement", 1, 4*maxMeasurements)}
}

// check returns the window of a valid request.
func check(req manageapi.MeasureRequest) (time.Duration, error) {
	switch millis := cmp.Or(req.WindowMillis, 1000); {
	case millis < minWindow.Milliseconds() || millis > maxWindow.Milliseconds():
		return 0, wire.Errorf(wire.CodeInvalidRequest, "a measurement takes %v to %v", minWindow, maxWindow)
	case req.Limit < 0 || req.Limit > maxRows:
		return 0, wire.Errorf(wire.CodeInvalidRequest, "a list has 1 to %d rows", maxRows)
	case orders[req.SortBy] == nil:
		return 0, wire.Errorf(wire.CodeInvalidRequest, "unknown order %.40q; expected bytes, in, out or count", req.SortBy)
	default:
		return time.Duration(millis) * time.Millisecond, nil
	}
}

// Measure calls done with the activity of the whole cluster, once the window has passed.
func (s *Service) Measure(_ *admission.Caller, req manageapi.MeasureRequest, done func(manageapi.Activity, error)) {
	window, err := check(req)
	if err == nil && s.running.Load() >= maxMeasurements {
		err = errBusy
	}
	if err != nil {
		done(manageapi.Activity{}, err)
		return
	}
	whole := req
	whole.Limit = maxRows // a row can be small on every broker and large in sum
	admin.AskAllJSON(s.cluster, manageapi.Request(manageapi.Measure, whole), window, func(parts []manageapi.Activity, missing []wire.NodeID) {
		s.submit(done, func() {
			sum := merge(req, parts...)
			sum.Missing = missing
			for _, p := range parts {
				sum.Tenants = append(sum.Tenants, p.Tenants...)
			}
			sum.Tenants = selectTenants(req, s.tenants.Sum(sum.Tenants))
			done(sum, nil)
		})
	})
}

// MeasureLocal is Measure for this broker alone.
func (s *Service) MeasureLocal(_ *admission.Caller, req manageapi.MeasureRequest, done func(manageapi.Activity, error)) {
	s.data.Fetched.Start()
	finish := func(a manageapi.Activity, err error) {
		s.data.Fetched.Stop()
		s.running.Add(-1)
		done(a, err)
	}
	window, err := check(req)
	if s.running.Add(1) > maxMeasurements || err != nil {
		finish(manageapi.Activity{}, cmp.Or(err, errBusy))
		return
	}
	s.submit(finish, func() {
		first := s.sample(sample{})
		s.data.Work.Wheel().At(first.at+window, func() {
			s.submit(finish, func() {
				a := merge(req, s.sample(first).since(first, req))
				a.Tenants = selectTenants(req, s.tenants.Local())
				finish(a, nil)
			})
		})
	})
}

func (s *Service) submit(fail func(manageapi.Activity, error), job func()) {
	if !s.queue.Submit(job, func() { fail(manageapi.Activity{}, wire.CodeInternal) }) {
		fail(manageapi.Activity{}, errBusy)
	}
}

// sample reads the counters, including those of connections that have closed since previous.
func (s *Service) sample(previous sample) sample {
	n := s.cluster.Node
	now := sample{node: n.ID(), at: n.Now().Mono, logs: map[wire.PartitionID]logCounts{}, clients: map[*admission.Caller]clientCounts{}}
	for _, p := range n.Set().Partitions() {
		v := p.View()
		now.logs[p.ID()] = logCounts{p.Topic(), v.Leading, v.End, p.Stats().Bytes, s.data.Fetched.Bytes(p.ID())}
	}
	for who := range previous.clients {
		now.clients[who] = clientCounts{Usage: who.Usage()}
	}
	for _, who := range s.data.Admission.Callers() {
		now.clients[who] = clientCounts{who.Usage(), true}
	}
	return now
}
