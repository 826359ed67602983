package security

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/wire"
)

// A Service is one broker's guard and security administration. It is safe for
// concurrent use and never blocks; neither may the functions in its fields.
type Service struct {
	Enforced bool // the broker requires logins
	Rules    Rules
	Trail    *audit.Trail
	Image    func() *coord.Image
	Barrier  func(done func(error))
	// Publish submits a command and waits until the live brokers have applied it.
	Publish func(cmd coord.Command, done func(error))
	// ChangeTopic submits a command and waits until the leaders of its topic serve.
	ChangeTopic     func(cmd coord.Command, done func(coord.Result, error))
	AdmitPartitions func(n int32, dryRun bool) error

	guard   atomic.Pointer[guard]
	indexed atomic.Pointer[guard] // the last image and result of OwnersIn
	seen    *coord.Image          // by Update
	denials atomic.Int64

	movingOwners syncmap.Map // the users for which NoteLogin has a write in flight

	auditedCopies atomic.Pointer[auditedCopies] // of the last image that Update or InheritedAudit has seen
}

// Update indexes the ACLs of image. Call it before the first request, and never concurrently.
func (s *Service) Update(image *coord.Image) {
	g := *cmp.Or(s.guard.Load(), new(guard))
	if policy := g.policy.Update(s.seen, image); policy != g.policy {
		g.policy, g.deliveryRules = policy, lazyDeliveryRules(policy)
	}
	s.seen = image
	s.auditedCopies.Store(s.auditedCopies.Load().next(image)) // or it would keep an old image until the next access
	if s.Enforced {
		g.owners = ownership.NewIndex(image, g.owners)
		g.image, g.deliveries = image, new(syncmap.Map)
		s.indexed.Store(nil) // or it would keep an old image for good
	} else if s.indexed.Load() != nil {
		s.OwnersIn(image) // likewise
	}
	s.guard.Store(&g)
}

// A guard decides by one policy and records nothing.
type guard struct {
	policy *acl.Policy
	owners *ownership.Index // may be nil

	// Only the guard of an enforcing Service has all of these.
	image         *coord.Image
	deliveryRules func() deliveryRules
	deliveries    *syncmap.Map // a delivery to its error in this image
}

func (g guard) decide(who *admission.Caller, op wire.Op, t wire.ResourceType, name string) acl.Decision {
	return g.owners.Decide(g.policy, acl.Request{Principal: who.Principal, Roles: who.Roles(), Host: who.Host, Op: op, Type: t, Name: name})
}

func (g guard) Allows(who *admission.Caller, op wire.Op, t wire.ResourceType, name string) bool {
	return g.decide(who, op, t, name).Allowed()
}

func (g guard) Forbids(who *admission.Caller, op wire.Op, t wire.ResourceType, name string) bool {
	return g.decide(who, op, t, name).Denial() != nil
}

func (guard) Deny(who *admission.Caller, op wire.Op, t wire.ResourceType, name string) error {
	hint := ""
	if slices.Contains(who.Roles(), wire.RolePrefix+acl.UnknownRoles) {
		hint = " (its token does not tell all its roles, so the denials of every role apply; see oidc-roles-claim)"
	}
	return wire.Errorf(wire.CodeDenied, "user %s lacks the %v permission on %s%s", who.Principal, op, t.Describe(name), hint)
}

// Allows implements admission.Guard.
func (s *Service) Allows(who *admission.Caller, op wire.Op, t wire.ResourceType, name string) bool {
	return s.guard.Load().Allows(who, op, t, name)
}

// Forbids implements admission.Guard.
func (s *Service) Forbids(who *admission.Caller, op wire.Op, t wire.ResourceType, name string) bool {
	return s.guard.Load().Forbids(who, op, t, name)
}

// MayWriteSomeTopic reports whether a restricted caller may write to any topic, which need not exist yet.
func (s *Service) MayWriteSomeTopic(who *admission.Caller) bool {
	g := s.guard.Load()
	if g.policy.AllowsAny(acl.Request{Principal: who.Principal, Roles: who.Roles(), Host: who.Host, Op: wire.OpWrite, Type: wire.ResourceTopic}) {
		return true
	}
	// A group's handlers write to its retry and dead-letter topics without a rule for those.
	return slices.ContainsFunc(g.image.Topics(), func(t *coord.Topic) bool { return g.Allows(who, wire.OpWrite, wire.ResourceTopic, t.Name) })
}

// DecidesBy returns the metadata on which Allows rests, which may lag behind the broker's; nil without logins.
func (s *Service) DecidesBy() *coord.Image { return s.guard.Load().image }

// Deny implements admission.Guard.
func (s *Service) Deny(who *admission.Caller, op wire.Op, t wire.ResourceType, name string) error {
	g, reason := s.guard.Load(), "the login was revoked"
	if d := g.decide(who, op, t, name); !d.Allowed() {
		reason = d.String()
	}
	s.denials.Add(1)
	s.Trail.Observe(who, wire.AuditRecord{Action: op.String(), ResourceType: t.String(), Resource: name, Outcome: "denied", Detail: reason})
	return g.Deny(who, op, t, name)
}

// WriteMetrics writes the number of denials.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	w.Counter("teralog_access_denied_total", "Operations denied by ACLs.", float64(s.denials.Load()))
}

// withCurrent calls f with current metadata, or fail.
func (s *Service) withCurrent(fail func(error), f func(*coord.Image)) {
	s.Barrier(func(err error) {
		if err != nil {
			fail(err)
			return
		}
		f(s.Image())
	})
}

// answer replies with what f makes of current metadata.
func (s *Service) answer(reply func(wire.Message, error), f func(*coord.Image) (wire.Message, error)) {
	s.withCurrent(func(err error) { reply(nil, err) }, func(image *coord.Image) { reply(f(image)) })
}

// maxItems bounds each of the users, ACLs and quotas, so that a listing fits one response.
const maxItems = 50_000

func checkCapacity(image *coord.Image, table string, adding int) error {
	if adding > 0 && image.TableLen(table)+adding > maxItems {
		return wire.Errorf(wire.CodeTooLarge, "a cluster holds at most %d %s", maxItems, table)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}

// errRace makes the client repeat a read-modify-write that lost against another.
var errRace = wire.Errorf(wire.CodeBusy, "another request changed the same entry")
