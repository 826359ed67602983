package cut

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A driver takes one cut for a caller.
type driver struct {
	s     *Service
	who   *admission.Caller
	req   Request
	old   *session // of the last cut; without an id if there is none
	next  *session // its id is the cut's token
	scope scope    // without what depends on the leader
	nodes []wire.NodeID

	found findings // of all brokers
	parts [][]byte
}

func (r *Request) valid() bool {
	patterns := slices.Concat(r.Patterns, r.Groups)
	tooLong := len(strings.Join(patterns, "")) > coord.MaxValueBytes // more than a mirror can store
	return len(patterns) <= 2*maxPatterns && !tooLong && len(r.Base) <= maxMarks && len(r.Have)%len(Hash{}) == 0
}

func (d *driver) take(co *task.Coro) (*wire.MirrorCutResponse, error) {
	if !d.req.valid() {
		return nil, errRequest
	}
	if !d.req.Incremental || !d.req.Holes || !d.req.Partial {
		return nil, errOldStandby
	}
	now, image := d.s.Node.Now(), d.s.Node.Image()
	if !d.resume(now.Mono) {
		return NewResponse(Response{NoSession: true}), nil
	}
	choice := selector{d.who, d.old.selection.asked.Apply(SetChange{d.req.Topics, d.req.Removed}), d.req.Patterns, d.req.Groups, now.Wall}
	before := choice.next(d.old.selection, image)
	d.next = &session{id: d.s.NewID(), user: userOf(d.who), selection: before, basis: newBasis(d.who, before, now.Mono)}
	d.next.basis.inherit(&d.old.basis)
	if err := d.plan(before); err != nil {
		return nil, err
	}
	if err := d.runRounds(co); err != nil {
		return nil, err
	}
	if err := co.Wait(d.s.Node.Barrier); err != nil {
		return nil, err
	}
	after := choice.next(before, d.s.Node.Image())
	void, all := after.overtaken(before)
	if all {
		return nil, busy("a topic or a leader changed during the cut")
	}
	d.found.Unavailable = append(d.found.Unavailable, void...)
	return d.respond(now.Wall, after)
}

// resume finds what the caller knows, and reports whether it could.
func (d *driver) resume(now time.Duration) bool {
	r := &d.req
	if r.Session == (wire.UUID{}) {
		d.old = &session{selection: new(selection)}
		if len(r.Cursor.Terms) > 0 {
			d.old.known = SetOf(r.Topics...).Apply(r.Known)
		}
		return true
	}
	d.old = d.s.sessions.use(r.Session, d.who, now)
	return d.old != nil
}

// plan sets the scope and the leaders.
func (d *driver) plan(s *selection) error {
	offline := s.leaderless()
	d.next.covered = s.wanted.Without(slices.Collect(offline.All())...)
	d.found.Unavailable = slices.Collect(offline.All())
	d.scope = scope{Groups: d.req.Groups, Holes: true, Partial: true, Base: d.req.Base, ID: d.next.id, From: d.old.id}
	d.scope.Routes = slices.DeleteFunc(slices.Clone(s.routes), func(r delay.Route) bool { return offline.Has(r.Target) })
	nodes := s.nodes(d.scope.Routes)
	if slices.Contains(nodes, wire.NoNode) || offline.Len() > 0 && d.next.covered.Len() == 0 {
		return busy("a partition or a coordinator has no leader; see `teralog cluster health` there")
	}
	if s.wanted.Len() > 0 { // a caller without rights holds nothing
		d.nodes = nodes
	}
	change := d.next.covered.Since(d.old.covered)
	d.scope.Topics, d.scope.Removed = change.Added, change.Removed
	if len(d.req.Cursor.Logs)+len(d.req.Cursor.Groups) > 0 {
		d.scope.Unknown = d.next.covered.Since(d.old.known).Added
	}
	if !bytes.Equal(d.req.Cursor.Terms, s.terms[:]) {
		d.req.Cursor.Groups = nil
	}
	return nil
}

func (d *driver) runRounds(co *task.Coro) error {
	offline := len(d.found.Unavailable) // no scope has those
	err := task.Each(co, len(d.nodes), d.nodes, d.survey)
	if err == nil {
		err = d.broadcast(co, order{Round: hold, Found: findings{Unavailable: Distinct(slices.Clone(d.found.Unavailable[offline:]))}})
	}
	for r := noteGroups; r < finish && err == nil; r++ {
		err = d.broadcast(co, order{Round: r, Found: findings{Releases: d.found.Releases}})
	}
	if err != nil {
		abandon := NewRequest(Actions, order{Round: cancel, Token: d.next.id})
		d.s.Node.Broadcast(d.nodes, abandon, func(int, wire.Message, error) {}, func() {})
		return err
	}
	return d.broadcast(co, order{Round: finish, Found: findings{Backlogs: d.found.Backlogs}})
}

func (d *driver) survey(co *task.Coro, node wire.NodeID) error {
	image := d.next.selection.image
	o := order{Round: survey, Token: d.next.id, Metadata: image.Version(), Scope: d.scope}
	o.Scope.Logs, o.Scope.Offsets = d.req.Cursor.Logs[node], map[int32]group.SnapshotMark{}
	for l := range leaderships(image, []wire.TopicID{coord.GroupsTopic}) {
		if mark, has := d.req.Cursor.Groups[l.id.Partition]; has && l.leader == node {
			o.Scope.Offsets[l.id.Partition] = mark
		}
	}
	found, err := d.call(co, node, 2*maxHold, NewRequest(Actions, o))
	if found.NoScope {
		o.Scope.From, o.Scope.Topics, o.Scope.Removed = wire.UUID{}, slices.Collect(d.next.covered.All()), nil
		_, err = d.call(co, node, 2*maxHold, NewRequest(Actions, o))
	}
	return err
}

func (d *driver) broadcast(co *task.Coro, o order) error {
	o.Token = d.next.id
	req, limit := NewRequest(Actions, o), 2*maxHold
	if o.Round == finish {
		limit = callTimeout
	}
	return task.Each(co, len(d.nodes), d.nodes, func(co *task.Coro, node wire.NodeID) error {
		_, err := d.call(co, node, limit, req)
		return err
	})
}

func (d *driver) call(co *task.Coro, node wire.NodeID, limit time.Duration, req *wire.MirrorCutRequest) (found findings, _ error) {
	parts, err := Call(co, d.s.Node.Net(), node, limit, req, &found)
	d.found.add(found)
	d.parts = append(d.parts, parts...)
	return found, err
}
