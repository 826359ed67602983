package security

import (
	"cmp"
	"strings"
	"sync"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A delivery is a write that the brokers make later, on a user's behalf.
type delivery struct {
	user, via, target string
	foreign           bool
}

// deliveryRules are the ACLs as they apply to a write that has no connection.
type deliveryRules struct {
	policy  *acl.Policy
	writers []wire.ACL // the allowances to write that name a user or a role, and a topic or a prefix
}

func lazyDeliveryRules(policy *acl.Policy) func() deliveryRules {
	return sync.OnceValue(func() deliveryRules {
		rules := fromAnyHost(policy.Rules())
		r := deliveryRules{policy: acl.NewPolicy(rules)}
		for _, a := range rules {
			writes := !a.Deny && a.Type == wire.ResourceTopic && (a.Op == wire.OpWrite || a.Op == wire.OpAll)
			if writes && a.Principal != wire.Wildcard && a.Name != wire.Wildcard {
				r.writers = append(r.writers, a)
			}
		}
		return r
	})
}

// CheckDelivery returns DENIED while delayed records may not be appended to the target.
// user is the identity that has scheduled them, or owns the delay topic via from which they were taken. Either
// may be empty. A foreign user is another cluster's: it needs no allowance, and may have
// another name here.
func (s *Service) CheckDelivery(user, via, target string, foreign bool) error {
	if !s.Enforced {
		return nil
	}
	g, d := s.guard.Load(), delivery{user, via, target, foreign}
	verdict, ok := g.deliveries.Load(d)
	if !ok {
		verdict = g.checkDelivery(d)
		g.deliveries.Store(d, verdict)
	}
	err, _ := verdict.(error)
	return err
}

func (g *guard) checkDelivery(d delivery) error {
	t := g.image.AnyTopic(d.target)
	ownInvalid := t != nil && d.target == d.via+coord.InvalidDelaysSuffix && t.Config.Owner == d.user
	needsAllowance := d.user != "" && !ownInvalid && !d.foreign
	if err := g.checkWriter(auth.Resolve(g.image, d.user), d.target, needsAllowance); err != nil {
		return err
	}
	if d.foreign {
		return cmp.Or(g.checkWritersOf(d.via, d.target), g.checkWritersOf(d.target, d.target))
	}
	if d.via != "" {
		return g.checkWritersOf(d.via, d.target)
	}
	if d.user != "" {
		return nil
	}
	// The records may have come by any route.
	for _, t := range g.owners.DelayTopics(d.target) {
		if err := g.checkDelivery(delivery{t.Config.Owner, t.Name, d.target, false}); err != nil {
			return err
		}
	}
	return g.checkWritersOf(d.target, d.target)
}

// checkWriter applies only the rules for every user if who has no name.
func (g *guard) checkWriter(who *admission.Caller, target string, needsAllowance bool) error {
	user := who.Principal
	q := acl.Request{Principal: user, Roles: who.Roles(), Op: wire.OpWrite, Type: wire.ResourceTopic, Name: target}
	switch d := g.owners.Decide(g.deliveryRules().policy, q); {
	case d.Allowed(), d.Rule == nil && !needsAllowance, who.Superuser:
		return nil
	case user == "":
		return wire.Errorf(wire.CodeDenied, "no user may write to %s (%v)", target, d)
	default:
		return wire.Errorf(wire.CodeDenied, "user %s may not write to %s (%v)", user, target, d)
	}
}

// checkWritersOf stands in for the producers of a topic, which its records do not name. It
// fails if all users that rules name as its writers are denied on the target.
func (g *guard) checkWritersOf(topic, target string) (err error) {
	for _, a := range g.deliveryRules().writers {
		if a.Name == topic || a.Prefixed && strings.HasPrefix(topic, a.Name) {
			if err = g.checkWriter(namedBy(g.image, a.Principal), target, false); err == nil {
				break
			}
		}
	}
	return err
}

// checkDelayOwner refuses a delay topic whose owner may write to the target only by the roles
// of a token. The topic would deliver long after the provider has withdrawn them.
func (s *Service) checkDelayOwner(who *admission.Caller, image *coord.Image, cmd coord.Command) error {
	if who == nil || who.Identity() == who.Principal {
		return nil
	}
	var settings []wire.Setting
	switch c := cmd.(type) {
	case coord.CreateTopic:
		settings = c.Settings
	case coord.AlterTopic:
		if t := image.TopicByID(c.ID); t != nil {
			settings = append([]wire.Setting{Owner(t.Config.Owner)}, c.Set...)
		}
	}
	values := map[string]string{}
	for _, setting := range coord.CanonicalSettings(settings) {
		values[setting.Key] = setting.Value
	}
	target := values["delay.target"]
	if target == "" || target == "none" || strings.TrimPrefix(values["owner"], "user:") != who.Principal ||
		s.CheckDelivery(who.Principal, "", target, false) == nil {
		return nil
	}
	return wire.Errorf(wire.CodeDenied, "a delay topic delivers without its owner's token; let %s write to %s by an ACL "+
		"with that name, or by `teralog user create --no-password --role`", who.Principal, target)
}
