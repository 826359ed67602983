package cut

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// newFor is how long a topic counts as new. A mirror finds it well before that.
const newFor = 30 * time.Second

// A scope is what a cut covers.
type scope struct {
	Topics []wire.TopicID // ascending
	Routes []delay.Route  // into those
	Groups []string       // patterns
	Holes  bool           `json:",omitzero"` // the standby has feature.DelayCancellations

	Partial bool  `json:",omitzero"` // both clusters have feature.PartialCuts
	Base    Marks `json:",omitempty"`
}

// A leadership is a partition that a cut depends on.
type leadership struct {
	id     wire.PartitionID
	leader wire.NodeID
	epoch  wire.Epoch
}

// logs returns the topics that a cut reads, in order.
func (s scope) logs() []wire.TopicID {
	ids := slices.Concat([]wire.TopicID{coord.GroupsTopic, coord.TransactionsTopic, coord.DelaysTopic}, s.Topics)
	for _, r := range s.Routes {
		ids = append(ids, r.Source.Topic)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (s scope) leaderships(image *coord.Image) iter.Seq[leadership] {
	return func(yield func(leadership) bool) {
		for _, id := range s.logs() {
			t := image.TopicByID(id)
			for n := 0; t != nil && n < len(t.States); n++ {
				if !yield(leadership{wire.PartitionID{Topic: id, Partition: int32(n)}, t.States[n].Leader, t.States[n].LeaderEpoch}) {
					return
				}
			}
		}
	}
}

// A driver takes one cut for a caller.
type driver struct {
	s     *Service
	who   *admission.Caller
	req   Request
	time  int64
	token wire.UUID
	nodes []wire.NodeID
	found findings // of all brokers
	parts [][]byte
	reuse reuse
}

func (d *driver) scope(image *coord.Image) scope {
	s := scope{Groups: d.req.Groups, Holes: d.req.Holes}
	if d.req.Partial && image.Level() >= feature.PartialCuts {
		s.Partial, s.Base = true, d.req.Base
	}
	for t := range image.AllTopics() {
		_, wanted := slices.BinarySearch(d.req.Topics, t.ID)
		if !wanted && max(d.time-t.Created, t.Created-d.time) < newFor.Milliseconds() {
			wanted = isHandlerTopic(t.Name) || MatchesTopic(d.req.Patterns, t.Name)
		}
		original := !t.Internal() && !t.Trashed() && t.Config.Mirror < coord.MirrorTarget && t.Config.DelayTarget == ""
		if wanted && original && d.who.May(wire.OpRead, wire.ResourceTopic, t.Name) {
			s.Topics = append(s.Topics, t.ID)
		}
	}
	slices.Sort(s.Topics)
	s.Routes = slices.DeleteFunc(coordinators.DelayRoutes(image), func(r delay.Route) bool {
		_, covered := slices.BinarySearch(s.Topics, r.Target)
		return !covered
	})
	return s
}

func isHandlerTopic(name string) bool { return wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name) }

func (d *driver) take(co *task.Coro) (*wire.MirrorCutResponse, error) {
	patterns := slices.Concat(d.req.Patterns, d.req.Groups)
	tooLong := len(strings.Join(patterns, "")) > coord.MaxValueBytes // more than a mirror can store
	if len(patterns) > 2*maxPatterns || tooLong || len(d.req.Base) > maxMarks || len(d.req.Have)%len(Hash{}) != 0 {
		return nil, errRequest
	}
	slices.Sort(d.req.Topics)
	d.time, d.token = d.s.Node.Now().Wall, d.s.NewID()
	before := d.s.Node.Image()
	wanted := d.scope(before)
	if wanted.Partial {
		d.found.Unavailable = wanted.leaderless(before)
	}
	covered := wanted.without(d.found.Unavailable)
	next := &session{id: d.token, user: userOf(d.who), basis: newBasis(d.who, before, covered, d.req.Topics, d.s.Node.Now().Mono)}
	old := d.s.sessions.use(d.req.Since, d.who, d.s.Node.Now().Mono)
	if old != nil {
		next.basis.inherit(&old.basis)
	}
	if old != nil && d.req.Paged && before.Level() >= feature.LargeCuts {
		d.reuse = newReuse(old, d.seesGroup)
	}
	for l := range covered.leaderships(before) {
		if l.leader == wire.NoNode {
			return nil, busy("a partition or a coordinator has no leader; see `teralog cluster health` there")
		}
		if len(covered.Topics) > 0 && !slices.Contains(d.nodes, l.leader) { // a caller without rights holds nothing
			d.nodes = append(d.nodes, l.leader)
		}
	}
	if err := d.runRounds(co, order{Round: survey, Metadata: before.Version(), Scope: covered}); err != nil {
		return nil, err
	}
	if err := co.Wait(d.s.Node.Barrier); err != nil {
		return nil, err
	}
	after := d.s.Node.Image()
	if d.overtaken(wanted, covered, before, after) {
		return nil, busy("a topic or a leader changed during the cut")
	}
	resp := Response{Time: d.time}
	if wanted.Partial {
		d.found.describe(&resp, wanted, func(id wire.TopicID) string { return before.TopicByID(id).Name })
	}
	next.basis.changed = len(resp.Unavailable) > 0
	for t := range after.AllTopics() {
		if _, in := slices.BinarySearch(wanted.Topics, t.ID); !in {
			resp.Others = resp.Others.Add(t.ID)
		}
		_, asked := slices.BinarySearch(d.req.Topics, t.ID)
		if asked && t.Config.Mirror == coord.MirrorTarget && d.who.May(wire.OpRead, wire.ResourceTopic, t.Name) {
			resp.Copies = append(resp.Copies, t.ID)
		}
	}
	parts := d.permittedParts(before, covered)
	if !d.req.Paged || len(covered.Topics) == 0 {
		return d.respond(resp, parts)
	}
	defer d.s.expireSessions()
	next.usedAt = d.s.Node.Now().Mono
	return d.respondPaged(resp, parts, old, next)
}

// overtaken reports whether a cut that began in before would have another scope or other leaders in after.
func (d *driver) overtaken(wanted, covered scope, before, after *coord.Image) bool {
	if now := d.scope(after); !slices.Equal(now.Topics, wanted.Topics) || !slices.Equal(now.Routes, wanted.Routes) {
		return true
	}
	logs := covered.logs()
	for old, t := range after.TopicChanges(before) {
		_, read := slices.BinarySearch(logs, cmp.Or(t, old).ID)
		if read && (old == nil || t == nil || !slices.EqualFunc(old.States, t.States, sameLeader)) {
			return true
		}
	}
	return false
}

func sameLeader(a, b *coord.Partition) bool {
	return a.Leader == b.Leader && a.LeaderEpoch == b.LeaderEpoch
}

func (d *driver) runRounds(co *task.Coro, first order) error {
	err := d.broadcast(co, first)
	if err == nil {
		err = d.broadcast(co, order{Round: hold, Found: findings{Unavailable: d.found.Unavailable}})
	}
	for r := noteGroups; r < finish && err == nil; r++ {
		err = d.broadcast(co, order{Round: r, Found: findings{Releases: d.found.Releases}})
	}
	if err != nil {
		abandon := NewRequest(step, order{Round: cancel, Token: d.token})
		d.s.Node.Broadcast(d.nodes, abandon, func(int, wire.Message, error) {}, func() {})
		return err
	}
	return d.broadcast(co, order{Round: finish, Found: findings{Backlogs: d.found.Backlogs}})
}

func (d *driver) broadcast(co *task.Coro, o order) error {
	o.Token = d.token
	req, limit := NewRequest(step, o), 2*maxHold
	if o.Round == finish {
		limit = callTimeout
	}
	return task.Each(co, len(d.nodes), d.nodes, func(co *task.Coro, node wire.NodeID) error {
		req := req
		if o.Round == finish && d.reuse.old != nil {
			req = NewRequest(step, o, d.reuse.offer(node))
		}
		var found findings
		parts, err := Call(co, d.s.Node.Net(), node, limit, req, &found)
		if o.Round == finish {
			d.reuse.received(node, found.Kept, parts)
		}
		d.found.add(found)
		d.parts = append(d.parts, parts...)
		return err
	})
}

func (d *driver) seesGroup(name string) bool {
	return d.who.May(wire.OpDescribe, wire.ResourceGroup, name)
}

// permittedParts returns what the caller may see of the brokers' parts, and those of the topics.
func (d *driver) permittedParts(image *coord.Image, covered scope) (parts [][]byte) {
	parts = make([][]byte, 0, len(d.parts)+len(covered.Topics))
	hidden := map[wire.TopicID]bool{}
	for _, encoded := range d.parts {
		p := readHeading(wire.NewReader(encoded))
		switch t := image.TopicByID(p.Topic); {
		case p.Kind == GroupPart && !d.seesGroup(p.Name):
		case p.Kind >= DelaysPart && !d.who.May(delayRight, wire.ResourceTopic, t.Name):
			hidden[p.Topic] = true
		case p.Kind == UntakenPart:
			d.s.Data.NoteAccess(d.who, wire.OpRead, t, int64(len(encoded)), dataplane.Delayed)
			fallthrough
		default:
			parts = append(parts, encoded)
		}
	}
	undrainable := map[wire.TopicID]bool{} // has every routed topic
	routes := map[wire.TopicID]int32{}     // see Part.Routes
	for _, r := range covered.Routes {
		if r.Source.Partition == 0 {
			routes[r.Target] ^= int32(r.Source.Topic & math.MaxInt32)
		}
		undrainable[r.Target] = undrainable[r.Target] || !d.who.May(wire.OpAlterConfigs, wire.ResourceTopic, image.TopicByID(r.Source.Topic).Name)
	}
	for _, id := range covered.Topics {
		t := image.TopicByID(id)
		p := Part{Kind: TopicPart, Topic: id, Name: t.Name, Hidden: hidden[id], Sealed: t.Config.Mirror == coord.MirrorSealed}
		p.Undrainable, p.Routed = undrainable[id]
		p.Lineage, p.Shard = Losses(t), routes[id]
		p.Volatile = t.Config.Cleanup.Compacts() || isHandlerTopic(t.Name)
		parts = append(parts, p.Encode())
	}
	return parts
}

// Losses returns a number that changes when an election may have cost a topic records. t may be nil.
func Losses(t *coord.Topic) (sum int64) {
	if t != nil {
		for _, p := range t.States {
			sum += int64(p.LossEpoch)
		}
	}
	return sum
}

// PartOverhead is what a part counts towards MaxBytes besides its bytes.
const PartOverhead = 72

func sizeOf(parts [][]byte) (n int) {
	for _, p := range parts {
		n += len(p) + PartOverhead
	}
	return n
}

func tooLarge(what string, limit int64) error {
	return wire.Errorf(wire.CodeTooLarge, "%s would exceed %s; divide the topics among several mirrors", what, wire.FormatSize(limit))
}

var errTooLarge = tooLarge("a cut", MaxBytes)

func (d *driver) respond(resp Response, parts [][]byte) (*wire.MirrorCutResponse, error) {
	if sizeOf(parts) > MaxBytes {
		return nil, errTooLarge
	}
	delta := newDelta(splitHashes(d.req.Have), nil, parts)
	resp.Kept = delta.kept
	return NewResponse(resp, delta.changed...), nil
}

// respondPaged replaces the session old, which may be nil, by next.
func (d *driver) respondPaged(resp Response, parts [][]byte, old, next *session) (*wire.MirrorCutResponse, error) {
	size, have := sizeOf(parts)+d.reuse.size, splitHashes(d.req.Have)
	if size > maxPagedBytes {
		return nil, tooLarge("a cut", maxPagedBytes)
	}
	if old != nil {
		have = old.hashes
	}
	delta := newDelta(have, d.reuse.kept, parts)
	next.hashes, next.senders, next.unsent = delta.hashes, d.reuse.senders(delta), delta.changed
	page := next.nextPage()
	if !d.s.sessions.replace(old, next) {
		if size > MaxBytes || d.reuse.size > 0 {
			return nil, errTooMany
		}
		return d.respond(resp, parts)
	}
	resp.Session, resp.Compared, resp.Changed = next.id, len(have), len(delta.changed)
	for i, kept := range delta.kept {
		if kept == 0 {
			resp.Dropped = wire.AppendVarint(resp.Dropped, int64(i))
		}
	}
	return NewResponse(resp, page...), nil
}
