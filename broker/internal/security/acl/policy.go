package acl

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// A Policy is an immutable index of ACLs. A decision for known roles allocates nothing, and
// its cost hardly depends on the number of rules for other resources.
type Policy struct{ principals cow.Map[string, *ruleSet] }

// A ruleSet holds the rules of one principal.
type ruleSet struct {
	acls    []wire.ACL
	indexes map[wire.ResourceType]*index
}

type index struct {
	everything        []rule
	literal, prefixed map[string][]rule
	prefixLengths     []int
	denials           []rule // of all three
}

type rule struct {
	*wire.ACL
	network netip.Prefix // zero: every host
}

// A Request is an operation to decide.
type Request struct {
	Principal string   // a user; empty: only the rules for Roles and for every user apply
	Roles     []string // each with wire.RolePrefix
	Host      netip.Addr
	Op        wire.Op
	Type      wire.ResourceType
	Name      string
}

// UnknownRoles is the role of a login that may have further ones. No rule can name it. It is
// bound by the denials of every role.
const UnknownRoles = wire.Wildcard

const unknownRoles = wire.RolePrefix + UnknownRoles

// principals yields those whose rules bear on q, and whether their allowances count. A user
// from before roles may have the name of one. It is bound by that role's denials, which may
// have been meant for the user, and gains nothing.
func (q *Request) principals(yield func(principal string, allows bool) bool) {
	if !yield(q.Principal, !wire.IsRole(q.Principal)) || !yield(wire.Wildcard, true) {
		return
	}
	for _, role := range q.Roles {
		if !yield(role, true) {
			return
		}
	}
}

// eachIndex calls f with the rules of q's principals for its type, and whether their allowances count.
func (p *Policy) eachIndex(q *Request, f func(x *index, allows bool)) {
	for principal, allows := range q.principals {
		if principal == unknownRoles {
			for _, x := range p.roleIndexes(q.Type) {
				f(x, false)
			}
		} else if x := p.index(principal, q.Type); x != nil {
			f(x, allows)
		}
	}
}

// roleIndexes returns the rules of each role that has a denial for the type.
func (p *Policy) roleIndexes(t wire.ResourceType) (all []*index) {
	for principal, set := range cow.From(p.principals, wire.RolePrefix) {
		if !strings.HasPrefix(principal, wire.RolePrefix) {
			break
		}
		if x := set.indexes[t]; x != nil && len(x.denials) > 0 {
			all = append(all, x)
		}
	}
	return all
}

// A Decision names the deciding rule. Without one, the request is denied.
type Decision struct{ Rule *wire.ACL }

// Allowed reports whether the request may proceed.
func (d Decision) Allowed() bool { return d.Rule != nil && !d.Rule.Deny }

// Denial returns the deciding rule if that denies, or else nil.
func (d Decision) Denial() *wire.ACL {
	if d.Allowed() {
		return nil
	}
	return d.Rule
}

func (d Decision) String() string {
	if d.Rule == nil {
		return "no rule allows it"
	}
	return "rule: " + d.Rule.String()
}

// NewPolicy indexes canonical ACLs.
func NewPolicy(acls []wire.ACL) *Policy {
	byPrincipal := map[string][]wire.ACL{}
	for _, a := range acls {
		byPrincipal[a.Principal] = append(byPrincipal[a.Principal], a)
	}
	p := new(Policy)
	for principal, own := range byPrincipal {
		cow.Set(&p.principals, principal, newRuleSet(own))
	}
	return p
}

// Update returns the policy of image, given that p is nil or the policy of old. It indexes only the
// principals whose rules have changed, and returns p if there are none.
func (p *Policy) Update(old, image *coord.Image) *Policy {
	if p == nil {
		return NewPolicy(All(image))
	}
	if old.TableVersion(Table) == image.TableVersion(Table) {
		return p
	}
	next, last := &Policy{cow.Fork(p.principals)}, ""
	for key := range image.ChangedKeys(old, Table) {
		if principal := FromKey(key).Principal; principal != last {
			cow.Set(&next.principals, principal, newRuleSet(load(nil, image, principal+"\x00")))
			last = principal
		}
	}
	return next
}

// Rules returns a new list of all ACLs, ordered by principal.
func (p *Policy) Rules() (all []wire.ACL) {
	for set := range cow.Values(p.principals) {
		all = append(all, set.acls...)
	}
	return all
}

// newRuleSet keeps the slice, and returns nil if it is empty.
func newRuleSet(acls []wire.ACL) *ruleSet {
	if len(acls) == 0 {
		return nil
	}
	set := &ruleSet{acls, map[wire.ResourceType]*index{}}
	for i, a := range acls {
		if set.indexes[a.Type] == nil {
			set.indexes[a.Type] = &index{literal: map[string][]rule{}, prefixed: map[string][]rule{}}
		}
		set.indexes[a.Type].add(&acls[i])
	}
	return set
}

// index returns nil if the principal has no rule for the type.
func (p *Policy) index(principal string, t wire.ResourceType) *index {
	if set := cow.Get(p.principals, principal); set != nil {
		return set.indexes[t]
	}
	return nil
}

func (x *index) add(a *wire.ACL) {
	r := rule{ACL: a}
	if a.Host != wire.Wildcard {
		r.network = parseHost(a.Host)
	}
	if a.Deny {
		x.denials = append(x.denials, r)
	}
	switch {
	case a.Prefixed:
		x.prefixed[a.Name] = append(x.prefixed[a.Name], r)
		if !slices.Contains(x.prefixLengths, len(a.Name)) {
			x.prefixLengths = append(x.prefixLengths, len(a.Name))
		}
	case a.Name == wire.Wildcard:
		x.everything = append(x.everything, r)
	default:
		x.literal[a.Name] = append(x.literal[a.Name], r)
	}
}

// Decide returns a matching denial if there is one, else a matching allowance.
// Create on the cluster covers the topics that have no rule for it.
func (p *Policy) Decide(q Request) Decision {
	d := p.match(q)
	if d.Rule == nil && q.Op == wire.OpCreate && q.Type == wire.ResourceTopic {
		q.Type, q.Name = wire.ResourceCluster, ""
		return p.match(q)
	}
	return d
}

// Names reports whether a rule with the resource's exact name allows q.
func (p *Policy) Names(q Request) bool {
	return p.among(q, func(x *index) []rule { return x.literal[q.Name] }).Allowed()
}

// AnyDenial returns a rule that denies q's operation on some resource of its type, or nil.
func (p *Policy) AnyDenial(q Request) *wire.ACL {
	return p.among(q, func(x *index) []rule { return x.denials }).Rule
}

// AllowsAny reports whether q's operation is allowed on some resource of its type. It ignores q.Name.
func (p *Policy) AllowsAny(q Request) bool {
	allowedOn := func(name string) bool {
		named := q
		named.Name = name
		return p.match(named).Allowed()
	}
	// No rule has a wildcard within a name, so only the rules for every name with that prefix match these.
	found := allowedOn(wire.Wildcard)
	p.eachIndex(&q, func(x *index, _ bool) {
		for prefix := range x.prefixed {
			if found = found || allowedOn(prefix+wire.Wildcard); found {
				return
			}
		}
		for name := range x.literal {
			if found = found || allowedOn(name); found {
				return
			}
		}
	})
	return found
}

func (p *Policy) among(q Request, rules func(*index) []rule) (d Decision) {
	p.eachIndex(&q, func(x *index, allows bool) { d.apply(rules(x), &q, allows) })
	return d
}

func (p *Policy) match(q Request) (d Decision) {
	p.eachIndex(&q, func(x *index, allows bool) {
		d.apply(x.literal[q.Name], &q, allows)
		for _, n := range x.prefixLengths {
			if n <= len(q.Name) {
				d.apply(x.prefixed[q.Name[:n]], &q, allows)
			}
		}
		d.apply(x.everything, &q, allows)
	})
	return d
}

func (d *Decision) apply(rules []rule, q *Request, allows bool) {
	for _, r := range rules {
		if !allows && !r.Deny {
			continue
		}
		if r.covers(q.Op) && (!r.network.IsValid() || r.network.Contains(q.Host)) && (d.Rule == nil || r.Deny && !d.Rule.Deny) {
			d.Rule = r.ACL
		}
	}
}

func (r rule) covers(op wire.Op) bool {
	switch {
	case r.Op == op || r.Op == wire.OpAll:
		return true
	case r.Op == wire.OpAlterOnly:
		return op == wire.OpAlter || op == wire.OpDescribe && !r.Deny
	case op == wire.OpAlterConfigs: // also for denials: settings are a part of alter
		return r.Op == wire.OpAlter
	case r.Deny:
		return false
	case op == wire.OpDescribe:
		return r.Op == wire.OpRead || r.Op == wire.OpWrite || r.Op == wire.OpDelete || r.Op == wire.OpAlter
	}
	return op == wire.OpDescribeConfigs && (r.Op == wire.OpAlterConfigs || r.Op == wire.OpAlter)
}
