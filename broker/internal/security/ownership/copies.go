package ownership

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/coord"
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

// findCopies requires the owners and the holders.
func (x *Index) findCopies(image *coord.Image) {
	l := Lineage{}
	for _, name := range x.names {
		if o := x.topics[name]; o != nil {
			l.add(name, o.sources...)
		} else if wire.IsRetryTopic(name) {
			l.addRetryTopic(name, image.Topics())
		}
	}
	for item := range image.Items(OriginTable, "") {
		if !void(image, item) {
			l.AddItem(OriginTable, item.Key)
		}
	}
	for _, h := range x.holders {
		if h.target != "" {
			l.AddDelayTopic(h.name, h.target)
		}
	}
	l.addOldRestores(image, x.holders)
	for _, h := range x.holders {
		letters := wire.IsDeadLetterTopic(h.name)
		unread := letters && !complete(image, h.name)
		if letters && h.role != coord.MirrorTarget && h.role != coord.MirrorRestoring {
			x.letters = append(x.letters, h.id)
		}
		if unread || len(l[h.name]) == 0 && (h.orphan || letters) {
			l.add(h.name, unknownOrigin)
		}
	}
	x.copies = map[string]copied{}
	for name, direct := range l {
		c := copied{unknown: slices.Contains(direct, unknownOrigin)}
		c.origins = slices.DeleteFunc(l.Origins(name), func(origin string) bool { return origin == unknownOrigin })
		if t := image.AnyTopic(name); t != nil {
			c.target = t.Config.DelayTarget
		}
		x.copies[name] = c
	}
}

// DeadLetters returns the dead-letter topics that neither a mirror nor a restore is filling.
func (x *Index) DeadLetters() []wire.TopicID { return x.letters }

// Origins returns a new list of a topic's direct and indirect origins, with wire.Wildcard if some are unknown.
func (x *Index) Origins(topic string) []string {
	origins := slices.Clone(x.copies[topic].origins)
	unknown := func(name string) bool { return x.copies[name].unknown }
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
	for _, h := range x.holders {
		c := x.copies[h.name]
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

// Unrecorded returns the next writes that bring OriginTable up to date with x, which is
// the index of image.
func (x *Index) Unrecorded(image *coord.Image) (ops []coord.Op) {
	if x.stored.Load() {
		return nil
	}
	for item := range image.Items(OriginTable, "") {
		if void(image, item) {
			ops = append(ops, coord.Op{Table: OriginTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	if len(ops) == 0 {
		ops = x.missing(image)
	}
	x.stored.Store(len(ops) == 0)
	return ops
}

func (x *Index) missing(image *coord.Image) (ops []coord.Op) {
	for _, h := range x.holders {
		t, c := image.AnyTopic(h.name), x.copies[h.name]
		ops = append(ops, RecordOrigins(image, t, c.origins)...)
		if c.unknown {
			ops = append(ops, RecordOrigins(image, t, []string{unknownOrigin})...)
		}
		if h.restored {
			ops = append(ops, RecordComplete(image, t)...)
		}
	}
	return ops
}

// inheritedDenial returns the denial on another topic that covers q, or nil.
func (x *Index) inheritedDenial(p *acl.Policy, q acl.Request) *wire.ACL {
	c, ok := x.copies[q.Name]
	if !ok || q.Op == wire.OpCreate {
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
		unknown = unknown || x.copies[origin].unknown && !p.Names(on(wire.OpRead, origin))
	}
	if unknown && q.Op == wire.OpRead && !p.Names(q) {
		return p.AnyDenial(q)
	}
	return nil
}
