package ownership

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// A copied topic holds records of other topics.
type copied struct {
	origins []string // direct and indirect
	unknown bool     // it may hold those of any topic
	target  string   // of a delay topic
}

// A holder is a topic whose origins are recorded, or evident only while a setting or another topic lasts.
type holder struct {
	id           wire.TopicID
	name, target string
	role         coord.MirrorRole
	orphan       bool // it looks like a NAME.invalid that the brokers made, even without a delay topic
	restored     bool // perhaps under another name
}

// unexplained reports whether the origins of a restored topic have to be guessed.
func (h holder) unexplained(image *coord.Image) bool { return h.restored && !complete(image, h.name) }

// copyOf returns the zero value for a topic without origins.
func (x *Index) copyOf(topic string) copied {
	if c := cow.Get(x.copies, topic); c != nil {
		return *c
	}
	return copied{}
}

// DelayTopics returns the visible delay topics of a target, ascending by name.
func (x *Index) DelayTopics(target string) (topics []*coord.Topic) {
	for name := range x.direct.to(target) {
		if t := x.image.Topic(name); t != nil && t.Config.DelayTarget == target {
			topics = append(topics, t)
		}
	}
	return topics
}

// Origins returns a new list of a topic's direct and indirect origins, with wire.Wildcard if some are unknown.
func (x *Index) Origins(topic string) []string {
	origins := slices.Clone(x.copyOf(topic).origins)
	unknown := func(name string) bool { return x.copyOf(name).unknown }
	if unknown(topic) || slices.ContainsFunc(origins, unknown) {
		origins = append(origins, unknownOrigin)
	}
	return origins
}

// A Closure is a topic that a user may not read only because its origin is unknown.
type Closure struct{ Topic, User string }

// Closures returns one example for each such topic. p is the policy of acls, and
// users adds to those that they name.
func (x *Index) Closures(p *acl.Policy, acls []wire.ACL, users []string, roles Roles) (found []Closure) {
	reads := func(user, topic string) acl.Request {
		return acl.Request{Principal: user, Roles: roles(user), Op: wire.OpRead, Type: wire.ResourceTopic, Name: topic}
	}
	for _, a := range acls {
		users = append(users, a.Principal)
	}
	slices.Sort(users)
	users = slices.DeleteFunc(slices.Compact(users), func(user string) bool {
		return p.AnyDenial(reads(user, "")) == nil
	})
	for h := range cow.Values(x.holders) {
		c := x.copyOf(h.name)
		for i := 0; c.unknown && i < len(users); i++ {
			q := reads(users[i], h.name)
			denied := func(origin string) bool { return p.Decide(reads(q.Principal, origin)).Denial() != nil }
			if x.decide(p, q, maxChain).Allowed() && !p.Names(q) && !slices.ContainsFunc(c.origins, denied) {
				found = append(found, Closure{h.name, q.Principal})
				break
			}
		}
	}
	return found
}

// Unrecorded returns the next writes that bring OriginTable up to date.
func (x *Index) Unrecorded() (ops []coord.Op) {
	for prefix := range cow.From(x.voided, "") {
		for item := range x.image.Items(OriginTable, prefix) {
			if void(x.image, item) {
				ops = append(ops, coord.Op{Table: OriginTable, Key: item.Key, Delete: true, Expect: item.Version})
			}
		}
	}
	if len(ops) == 0 {
		return x.missing()
	}
	return ops
}

func (x *Index) missing() (ops []coord.Op) {
	for id := range cow.From(x.incomplete, 0) {
		ops = append(ops, x.missingOf(cow.Get(x.holders, id))...)
	}
	return ops
}

func (x *Index) missingOf(h holder) []coord.Op {
	t, c := x.image.TopicByID(h.id), x.copyOf(h.name)
	ops := RecordOrigins(x.image, t, c.origins)
	if c.unknown {
		ops = append(ops, RecordOrigins(x.image, t, []string{unknownOrigin})...)
	}
	if h.restored {
		ops = append(ops, RecordComplete(x.image, t)...)
	}
	return ops
}

// inheritedDenial returns the denial on another topic that covers q, or nil.
func (x *Index) inheritedDenial(p *acl.Policy, q acl.Request) *wire.ACL {
	c := cow.Get(x.copies, q.Name)
	if c == nil || q.Op == wire.OpCreate {
		return nil
	}
	on := func(op wire.Op, topic string) acl.Request {
		return acl.Request{Principal: q.Principal, Roles: q.Roles, Host: q.Host, Op: op, Type: wire.ResourceTopic, Name: topic}
	}
	switch q.Op {
	case wire.OpWrite, wire.OpDescribe, wire.OpDescribeConfigs:
		if q.Op == wire.OpWrite && c.target != "" {
			return p.Decide(on(q.Op, c.target)).Denial()
		}
		if !wire.IsRetryTopic(q.Name) { // only that feeds its origin's handlers, and shows its name
			return nil
		}
	}
	unknown := c.unknown
	for _, origin := range c.origins {
		// A handler writes and trims its copies, although it may only read their origin.
		if p.Decide(on(wire.OpRead, origin)).Denial() != nil {
			if rule := p.Decide(on(q.Op, origin)).Denial(); rule != nil {
				return rule
			}
		}
		unknown = unknown || x.copyOf(origin).unknown && !p.Names(on(wire.OpRead, origin))
	}
	if unknown && q.Op == wire.OpRead && !p.Names(q) {
		return p.AnyDenial(q)
	}
	return nil
}
