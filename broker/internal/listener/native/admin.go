package native

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func (s *Server) createTopic(c *wire.Call) {
	var req wire.CreateTopicRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	c.DropBody()
	cmd := coord.CreateTopic{
		Request: req.Request, Name: req.Name, Partitions: req.Partitions, Replication: req.Replication,
		Settings: req.Settings, ValidateOnly: req.ValidateOnly, Placement: admin.Placement(req.Placement),
	}
	s.Topics.Create(s.caller(c), cmd, func(r coord.Result, err error) { s.finish(c, &wire.CreateTopicResponse{ID: r.Topic}, err) })
}

// deleteTopic responds once the deletion is durable and no partition is served any more.
func (s *Server) deleteTopic(c *wire.Call) {
	var req wire.DeleteTopicRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	c.DropBody()
	cmd := coord.DeleteTopic{Request: req.Request, ID: req.ID}
	s.Topics.ChangeAs(s.caller(c), cmd, func(_ coord.Result, err error) { s.finish(c, &wire.DeleteTopicResponse{}, err) })
}

func (s *Server) recovery(_ *admission.Caller, _ *wire.RecoveryRequest, reply func(wire.Message, error)) {
	reply(&wire.RecoveryResponse{Lines: s.Node.Recovery()}, nil)
}

func (s *Server) health(_ *admission.Caller, _ *wire.HealthRequest, reply func(wire.Message, error)) {
	s.Cluster.Health(func(resp *wire.HealthResponse) { reply(resp, nil) })
}

func (s *Server) alterACLs(who *admission.Caller, req *wire.AlterACLsRequest, reply func(wire.Message, error)) {
	s.Security.AlterACLs(who, req.Add, req.Remove, func(err error) { reply(&wire.AlterACLsResponse{}, err) })
}

// flushAudit serves a broker that is about to read the audit trail.
func (s *Server) flushAudit(c *wire.Call) {
	s.Security.Trail.Flush(func() { c.Reply(&wire.ReadAuditResponse{}) })
}
