package ops

import (
	"cmp"
	"errors"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// namedGroup returns the group in the body of a Manage request. The handler refuses what is malformed.
func namedGroup(req *wire.ManageRequest) string {
	var body manageapi.GroupRequest
	_ = manageapi.Decode(req.Body, &body)
	return body.Group
}

func checkNamedGroup(c *check, req *wire.ManageRequest) { c.need(groupID, namedGroup(req)) }

func checkGroupDetails(c *check, req *wire.ManageRequest) {
	name := namedGroup(req)
	c.need(groupID, name)
	filter(c, func(r *wire.ManageResponse) {
		var d manageapi.Details
		_ = manageapi.Decode(r.Body, &d) // empty if the coordinator has not responded
		d.Shares = without(d.Shares, func(p manageapi.SharePartition) bool { return c.hides(topic, p.Topic) })
		d.Waiting = without(d.Waiting, func(k manageapi.WaitingKey) bool { return c.hides(topic, k.Topic) })
		if !c.who.May(describeConfigs, groupID, name) {
			d.Settings = nil
		}
		*r = *manageapi.Response(d)
	})
}

func (h groupHandlers) details(_ *admission.Caller, req manageapi.DetailsRequest, done func(*manageapi.Details, error)) {
	h.groups.Details(req, done)
}

// groupSettings reads and stores the settings of groups, which need not exist.
type groupSettings struct {
	node     *node.Node
	security *security.Service
}

func settingsOfGroups(s *Services) groupSettings { return groupSettings{s.Node, s.Security} }

func (h groupSettings) list(_ *admission.Caller, req manageapi.GroupRequest, done func([]manageapi.GroupSetting, error)) {
	h.node.Barrier(func(err error) {
		done(group.SettingsOf(h.node.Image(), req.Group).Report(), cmp.Or(wire.CheckGroupName(req.Group), err))
	})
}

func (h groupSettings) alter(who *admission.Caller, req manageapi.AlterGroupRequest, done func(struct{}, error)) {
	finish := func(err error) {
		if errors.Is(err, wire.CodeConflict) { // the client's retry starts from the new settings
			err = wire.Errorf(wire.CodeBusy, "another request has changed the settings of group %q", req.Group)
		}
		done(struct{}{}, err)
	}
	h.node.Barrier(func(err error) {
		s := group.SettingsOf(h.node.Image(), req.Group)
		if err = cmp.Or(err, s.Alter(req.Set, req.Unset)); err != nil {
			finish(err)
			return
		}
		h.store(who, req.Group, s, req.ValidateOnly, func() wire.UUID { return req.Request }, finish)
	})
}

// store calls done once the live brokers know the settings. See recordForPut for the audit record.
func (h groupSettings) store(who *admission.Caller, name string, s group.Settings, validateOnly bool,
	newID func() wire.UUID, done func(error)) {
	change, err := s.Change(name)
	if err != nil || validateOnly {
		done(err)
		return
	}
	h.security.Put(who, coord.Put{Request: newID(), Ops: []coord.Op{change}}, done)
}

// AlterGroup replaces a group's settings. newID is called only if something is stored.
func (c *Call) AlterGroup(name string, s group.Settings, validateOnly bool, newID func() wire.UUID) error {
	return c.do("group.alter", groupID, name, func(done func(error)) {
		settingsOfGroups(c.services).store(c.who, name, s, validateOnly, newID, done)
	})
}
