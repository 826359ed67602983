package cut

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	maxRequests     = 64 // of mirrors, on one broker; likewise its shares of cuts
	maxRequestBytes = 4 << 20
	maxMarks        = 1 << 14 // no topic has more partitions
	maxPatterns     = 256
	// MaxBytes bounds the parts in one response.
	MaxBytes = 10 << 20
	// maxPagedBytes bounds those of a cut, so that their hashes fit one append.
	maxPagedBytes = 80 << 20
	// maxShareBytes bounds one broker's parts as they are sent.
	maxShareBytes = rpc.MaxFrame - 1<<20
	// MaxPages bounds the ids of a PagesRequest.
	MaxPages = 1024

	callTimeout = 3 * time.Second
)

// Config connects a Service to its broker.
type Config struct {
	Node         *node.Node
	Data         *dataplane.Plane
	Coordinators *coordinators.Set
	Work         *work.Set
	NewID        func() wire.UUID
}

// A Service is a broker's side of the cuts that mirrors ask for. Its methods are safe
// for concurrent use and do not block.
type Service struct {
	Config
	coroutines      *task.Group // they own the fields from shares to expiring
	disk            *work.Queue // each share has one job at a time
	requests, steps *mem.Budget
	shares          map[wire.UUID]*share
	scans           map[wire.PartitionID]*scan
	scopes          scopes
	followed        *coord.Image // by noteMetadata
	sessions        sessions
	watches         sessions     // apart, so that they crowd out no cut
	expiring        bool         // a coroutine waits to expire sessions
	paused          atomic.Int64 // nanoseconds
}

// New adds two queues to c.Work.
func New(c Config) *Service {
	return &Service{
		Config: c, requests: mem.NewBudget(maxRequests), steps: mem.NewBudget(4 * maxRequests), shares: map[wire.UUID]*share{},
		scans:      map[wire.PartitionID]*scan{},
		coroutines: c.Work.NewQueue("cuts", 1, math.MaxInt32).NewGroup(),
		disk:       c.Work.NewDetachedQueue("delay topics of cuts", 1, math.MaxInt32),
	}
}

func busy(format string, args ...any) error { return wire.Errorf(wire.CodeBusy, format, args...) }

var (
	errTooMany = busy("too many cuts are under way")
	errMovedOn = busy("the cut has moved on")
	errRequest = wire.Errorf(wire.CodeInvalidRequest, "the request for a cut has an unknown action, or is too large")
	// errOldStandby is not UNSUPPORTED, which the standby would report as a fault of the source.
	errOldStandby = wire.Errorf(wire.CodeInvalidRequest, "the source takes no cuts for a standby below feature level 5; run `teralog cluster upgrade` on the standby")
)

func (s *Service) run(limit *mem.Budget, reply func(wire.Message, error), f func(*task.Coro) (*wire.MirrorCutResponse, error)) {
	if !limit.TryTake(1) {
		reply(nil, errTooMany)
		return
	}
	var resp *wire.MirrorCutResponse
	s.coroutines.Go(func(co *task.Coro) (err error) {
		resp, err = f(co)
		return err
	}, func(err error) {
		limit.Give(1)
		reply(resp, err)
	})
}

// Serve answers another cluster's mirror.
func (s *Service) Serve(who *admission.Caller, req *wire.MirrorCutRequest, reply func(wire.Message, error)) {
	s.run(s.requests, reply, func(co *task.Coro) (*wire.MirrorCutResponse, error) {
		if len(req.Body) > maxRequestBytes || len(req.Data) > 0 || Actions[req.Action] == nil {
			return nil, errRequest
		}
		body, err := parse(req)
		now := s.Node.Now()
		switch q := body.(type) {
		case Request:
			return (&driver{s: s, who: who, req: q}).take(co)
		case PagesRequest:
			return s.forwardRead(co, who, q)
		case WatchRequest:
			return s.watch(co, who, wire.UUID(q))
		case checkRequest:
			if x := s.sessions.use(wire.UUID(q), who, now.Mono); x != nil && x.basis.holds(co, s, who) {
				return NewResponse(now.Wall), nil
			}
			return NewResponse(0), nil
		case moreRequest:
			if x := s.sessions.use(wire.UUID(q), who, now.Mono); x != nil {
				return NewResponse(nil, x.nextPage()...), nil
			}
			return nil, errMovedOn
		}
		return nil, cmp.Or(err, errRequest) // only a broker may send an order
	})
}

// parse decodes the body of a request, and applies the limits of a PagesRequest.
func parse(req *wire.MirrorCutRequest) (any, error) {
	if _, pages := Actions[req.Action].(PagesRequest); pages && len(req.Body) > MaxPages<<7 {
		return nil, errRequest
	}
	body, _, err := ParseRequest(Actions, req)
	if ids, pages := body.(PagesRequest); pages && (len(ids) == 0 || len(ids) > MaxPages) {
		return nil, errRequest
	}
	return body, err
}

func (s *Service) expireSessions() {
	if s.expiring {
		return
	}
	s.expiring = true
	s.coroutines.Go(func(co *task.Coro) error {
		for len(s.sessions)+len(s.watches) > 0 {
			co.Sleep(sessionLifetime)
			s.sessions.expire(s.Node.Now().Mono, sessionLifetime)
			s.watches.expire(s.Node.Now().Mono, watchLifetime)
		}
		s.expiring = false
		return nil
	}, func(error) {})
}

// ServePeer answers the broker that a mirror has asked.
func (s *Service) ServePeer(req *wire.MirrorCutRequest, reply func(wire.Message, error)) {
	s.run(s.steps, reply, func(co *task.Coro) (*wire.MirrorCutResponse, error) {
		body, err := parse(req)
		switch q := body.(type) {
		case order:
			return s.step(co, q)
		case PagesRequest:
			pages, err := task.Await(co, func(done func([][]byte, error)) { s.delays().ReadPages(q, done) })
			return NewResponse(nil, pages...), err
		}
		return nil, cmp.Or(err, errRequest)
	})
}

func (s *Service) delays() *delay.Coordinator { return s.Coordinators.Delays.Coordinator() }

// delayRight is needed besides read, which alone shows no record before it is due.
const delayRight = wire.OpAlterConfigs

func (s *Service) forwardRead(co *task.Coro, who *admission.Caller, ids PagesRequest) (_ *wire.MirrorCutResponse, err error) {
	image, topics := s.Node.Image(), make([]*coord.Topic, len(ids))
	for i, id := range ids {
		if topics[i], err = s.Data.ResolveFor(who, wire.OpRead, image, id.Target); err != nil {
			return nil, err
		}
		if err := who.Authorize(delayRight, wire.ResourceTopic, topics[i].Name); err != nil {
			return nil, err
		}
	}
	shard := image.Partition(wire.PartitionID{Topic: coord.DelaysTopic, Partition: s.delays().Shard(ids[0].Target)})
	if shard == nil || shard.Leader == wire.NoNode {
		return nil, wire.CodeCoordinatorUnavailable
	}
	pages, err := Call(co, s.Node.Net(), shard.Leader, callTimeout, NewRequest(Actions, ids), nil)
	for i, page := range pages {
		s.Data.NoteAccess(who, wire.OpRead, topics[i], int64(len(page)), dataplane.Delayed)
	}
	return NewResponse(nil, pages...), err
}

// Call sends a request to a broker of this cluster, and decodes the response.
func Call(co *task.Coro, net peernet.Caller, to wire.NodeID, limit time.Duration, req *wire.MirrorCutRequest, v any) ([][]byte, error) {
	resp := new(wire.MirrorCutResponse)
	call := func(done func(error)) { net.Call(to, peernet.Service, req, resp, done) }
	late := wire.Errorf(wire.CodeTimeout, "broker %d did not respond within %v", to, limit)
	if _, err := task.AwaitWithin(co, limit, late, task.NoValue(call)); err != nil {
		return nil, err
	}
	return Decode(resp.Body, resp.Data, v)
}

// WriteMetrics writes what the cuts cost.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	w.Counter("teralog_mirror_cut_pause_seconds_total",
		"Time for which the cuts of other clusters' mirrors have held commits and delayed deliveries here.",
		time.Duration(s.paused.Load()).Seconds())
}
