package ownership

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/acl"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A copied topic holds records of other topics.
type copied struct {
	origins []string // direct and indirect
	unknown bool     // it may hold those of any topic
	target  string   // of a delay topic
}

// A holder is a topic whose origins are evident only while a setting or another topic lasts.
type holder struct {
	name, target string
	orphan       bool // it looks like a NAME.invalid that the brokers made, even without a delay topic
}

func holdersOf(image *coord.Image) (all []holder) {
	for t := range image.AllTopics() {
		invalid := strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix)
		if invalid || t.Config.DelayTarget != "" || wire.IsDeadLetterTopic(t.Name) {
			orphan := invalid && t.Config.RetentionAge <= 0 && t.Config.Mirror != coord.MirrorRestoring
			all = append(all, holder{t.Name, t.Config.DelayTarget, orphan})
		}
	}
	return all
}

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
	for _, h := range x.holders {
		if len(l[h.name]) == 0 && (h.orphan || wire.IsDeadLetterTopic(h.name)) {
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

// Unrecorded returns the next writes that bring OriginTable up to date with x, which is
// the index of image.
func (x *Index) Unrecorded(image *coord.Image) (ops []coord.Op) {
	for item := range image.Items(OriginTable, "") {
		if void(image, item) {
			ops = append(ops, coord.Op{Table: OriginTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	if len(ops) > 0 {
		return ops
	}
	for _, h := range x.holders {
		t, c := image.AnyTopic(h.name), x.copies[h.name]
		ops = append(ops, RecordOrigins(image, t, c.origins)...)
		if c.unknown {
			ops = append(ops, RecordOrigins(image, t, []string{unknownOrigin})...)
		}
	}
	return ops
}

// inheritedDenial returns the denial on another topic that covers q, or nil.
func (x *Index) inheritedDenial(p *acl.Policy, q acl.Request) *wire.ACL {
	if q.Op == wire.OpCreate {
		return x.creationDenial(p, q)
	}
	c, ok := x.copies[q.Name]
	if !ok {
		return nil
	}
	on := func(op wire.Op, topic string) acl.Request {
		return acl.Request{Principal: q.Principal, Host: q.Host, Op: op, Type: wire.ResourceTopic, Name: topic}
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

// creationDenial keeps a user from opening dead letters of unknown origin by creating a
// retry topic, which would pass for the proof of another.
func (x *Index) creationDenial(p *acl.Policy, q acl.Request) *wire.ACL {
	if !wire.IsRetryTopic(q.Name) {
		return nil
	}
	var unknown []string
	for _, h := range x.holders {
		if x.copies[h.name].unknown {
			unknown = append(unknown, h.name)
		}
	}
	after := LineageOf(append(unknown, q.Name))
	for _, name := range unknown {
		q.Op, q.Name = wire.OpRead, name
		if rule := x.inheritedDenial(p, q); rule != nil && len(after[name]) > 0 {
			return rule
		}
	}
	return nil
}
