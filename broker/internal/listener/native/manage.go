package native

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// An action serves one action of the Manage API.
type action func(who *admission.Caller, body string, reply func(wire.Message, error))

type actions map[string]action

func clientActions(c *Config) actions {
	return actions{
		manageapi.Measure:       withJSON(c.Activity.Measure),
		manageapi.ListSettings:  withJSON(c.Overrides.List),
		manageapi.AlterSettings: withJSON(c.Overrides.Alter),
		manageapi.Export:        withJSON(c.Files.Export),
		manageapi.Plan:          withJSON(c.Files.Plan),
		manageapi.Apply:         withJSON(c.Files.Apply),
	}
}

func peerActions(s *Server) actions {
	return actions{
		relay.Action:           s.serveRelayed,
		manageapi.Overview:     withJSON(s.Overview),
		manageapi.Measure:      withJSON(s.Activity.MeasureLocal),
		manageapi.ListSettings: withJSON(s.Overrides.ListLocal),
	}
}

func (all actions) serve(who *admission.Caller, req *wire.ManageRequest, reply func(wire.Message, error)) {
	if serve := all[req.Action]; serve != nil {
		serve(who, req.Body, reply)
	} else {
		reply(nil, wire.Errorf(wire.CodeUnsupported, "unknown action %.40q", req.Action))
	}
}

func withJSON[Req, Resp any](serve func(*admission.Caller, Req, func(Resp, error))) action {
	return func(who *admission.Caller, body string, reply func(wire.Message, error)) {
		var req Req
		if err := manageapi.Decode(body, &req); err != nil {
			reply(nil, err)
			return
		}
		serve(who, req, func(resp Resp, err error) { reply(manageapi.Response(resp), err) })
	}
}
