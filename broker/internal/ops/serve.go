package ops

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backlog"
	"github.com/teralog/teralog/broker/internal/job/backup"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/job/storekeys"
	"github.com/teralog/teralog/broker/internal/ops/activity"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/clusterfile"
	"github.com/teralog/teralog/broker/internal/ops/inject"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/broker/internal/ops/overrides"
	"github.com/teralog/teralog/broker/internal/ops/tenants"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// Services names what the handlers call. Its methods are safe for concurrent use and never block.
type Services struct {
	Node       *node.Node
	Security   *security.Service
	AuditHeads *audit.Heads

	Data         *dataplane.Plane
	Coordinators *coordinators.Set
	Damage       *coordinators.Damage
	Mirrors      *mirror.Service
	Cuts         *cut.Service
	Backlogs     *backlog.Service
	Backups      *backup.Service
	Erasures     *erasure.Service

	Topics  *admin.Topics
	Cluster *admin.Service
	Logs    *admin.Logs
	Local   *admin.Local

	Reporter  *monitor.Reporter
	Activity  *activity.Service
	Tenants   *tenants.Service
	Overrides *overrides.Service
	StoreKeys *storekeys.Service
	Files     *clusterfile.Service
	Faults    *inject.Service // nil in production
	Simulator task.Simulator  // likewise
}

// A Reply receives the outcome of a request, once and on any goroutine.
type Reply = func(wire.Message, error)

// Serve authorizes, audits and runs a request. Byte slices in req must stay valid until
// reply, which gets dataplane.ErrPanic if the handler has panicked after a wait.
func (s *Services) Serve(who *admission.Caller, req wire.Message, reply Reply) {
	switch op, err := ForRequest(req); {
	case err == nil:
		s.serve(op, who, req, false, reply)
	case who.Restricted():
		reply(nil, wire.Errorf(wire.CodeDenied, "the request has no access rule: %v", err))
	default:
		reply(nil, err)
	}
}

// serve is Serve for a known row. current says that the metadata is as new as the request.
func (s *Services) serve(op *Operation, who *admission.Caller, req wire.Message, current bool, reply Reply) {
	image, c := s.Node.Image(), check{op: op, who: who}
	if s.Security.Trail.Enabled { // logins imply the audit trail
		c = *op.apply(op.check, who, image, req)
	}
	denial, tooEarly := c.authorize(), op.requireLevel(image)
	switch {
	case denial != nil:
		reply(nil, denial)
	case !current && (c.unknownTopic || tooEarly != nil):
		s.Node.Barrier(func(err error) { s.resume(err, reply, func() { s.serve(op, who, req, true, reply) }) })
	case tooEarly != nil || c.gone != nil:
		reply(nil, cmp.Or(tooEarly, c.gone))
	case c.record != nil:
		record, filtered := *c.record, onSuccess(c.filter, reply)
		finish := func(resp wire.Message, err error) {
			s.Security.Trail.RecordOutcome(who, record, err)
			filtered(resp, err)
		}
		s.Security.Trail.RecordIntent(who, record, func(err error) {
			if err != nil {
				reply(nil, err)
				return
			}
			s.resume(nil, finish, func() { op.native.serve(s, who, req, finish) })
		})
	default:
		op.native.serve(s, who, req, onSuccess(c.filter, reply))
	}
}

// resume continues a request after a wait, unless that has failed.
func (s *Services) resume(err error, reply Reply, next func()) {
	if err != nil {
		reply(nil, err)
	} else if !s.Data.Work.Guard("a handler", next) {
		reply(nil, dataplane.ErrPanic)
	}
}

// onSuccess passes a response to f, which may be nil, before it goes to reply.
func onSuccess(f func(wire.Message), reply Reply) Reply {
	if f == nil {
		return reply
	}
	return func(resp wire.Message, err error) {
		if err == nil {
			f(resp)
		}
		reply(resp, err)
	}
}

// A handler serves one native request.
type handler struct {
	api        wire.API
	serve      func(*Services, *admission.Caller, wire.Message, Reply)
	inListener bool // see byListener
}

// byListener stands for a handler that needs the state of its connection. The native
// listener holds it, and Serve refuses the request.
func byListener(api wire.API) handler {
	return handler{api: api, inListener: true, serve: func(_ *Services, _ *admission.Caller, _ wire.Message, reply Reply) {
		reply(nil, wire.Errorf(wire.CodeUnsupported, "%v needs a native connection", api))
	}}
}

// handle makes a handler of a function.
func handle[R wire.Message](f func(*Services, *admission.Caller, R, Reply)) handler {
	var none R
	return handler{api: none.API(), serve: func(s *Services, who *admission.Caller, req wire.Message, reply Reply) {
		f(s, who, req.(R), reply)
	}}
}

// via makes a handler of a service's method.
func via[S any, R wire.Message](service func(*Services) S, method func(S, *admission.Caller, R, Reply)) handler {
	return handle(func(s *Services, who *admission.Caller, req R, reply Reply) { method(service(s), who, req, reply) })
}

// viaJSON is via for an action of the Manage request.
func viaJSON[S, In, Out any](service func(*Services) S,
	method func(S, *admission.Caller, In, func(Out, error))) handler {
	return handle(func(s *Services, who *admission.Caller, req *wire.ManageRequest, reply Reply) {
		bound := func(who *admission.Caller, in In, done func(Out, error)) { method(service(s), who, in, done) }
		serveJSON(bound, who, req, reply)
	})
}

func serveJSON[In, Out any](serve func(*admission.Caller, In, func(Out, error)),
	who *admission.Caller, req *wire.ManageRequest, reply Reply) {
	var in In
	if err := manageapi.Decode(req.Body, &in); err != nil {
		reply(nil, err)
		return
	}
	serve(who, in, func(out Out, err error) { reply(manageapi.Response(out), err) })
}

// The services, for via.

func topics(s *Services) *admin.Topics         { return s.Topics }
func brokers(s *Services) *admin.Service       { return s.Cluster }
func logs(s *Services) *admin.Logs             { return s.Logs }
func accounts(s *Services) *security.Service   { return s.Security }
func trail(s *Services) *audit.Trail           { return s.Security.Trail }
func heads(s *Services) *audit.Heads           { return s.AuditHeads }
func groups(s *Services) groupHandlers         { return groupHandlers{s.Coordinators.Groups} }
func txns(s *Services) txnHandlers             { return txnHandlers{s.Coordinators.Txns} }
func delays(s *Services) *coordinators.Delays  { return s.Coordinators.Delays }
func damage(s *Services) *coordinators.Damage  { return s.Damage }
func mirrors(s *Services) *mirror.Service      { return s.Mirrors }
func backups(s *Services) *backup.Service      { return s.Backups }
func traffic(s *Services) *activity.Service    { return s.Activity }
func storeKeys(s *Services) *storekeys.Service { return s.StoreKeys }
func settings(s *Services) *overrides.Service  { return s.Overrides }
func files(s *Services) *clusterfile.Service   { return s.Files }
func shares(s *Services) *coordinators.Shares  { return s.Coordinators.Shares }
func local(s *Services) *admin.Local           { return s.Local }
func reporter(s *Services) *monitor.Reporter   { return s.Reporter }
func itself(s *Services) *Services             { return s }
