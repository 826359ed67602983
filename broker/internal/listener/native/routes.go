package native

import (
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// connectionHandlers serve the operations that need the state of a connection, or go
// straight to the data plane. Each is reached only if it has a row in ops.Table.
var connectionHandlers = map[wire.API]func(*Server, *rpc.Call){
	wire.APIAuthenticate:    (*Server).authenticate,
	wire.APIMetadata:        (*Server).metadata,
	wire.APIFindCoordinator: (*Server).findCoordinator,
	wire.APIProduce:         (*Server).produce,
	wire.APIFetch:           (*Server).fetch,
	wire.APIListOffsets:     (*Server).listOffsets,

	wire.APIQueueFetch: (*Server).queueFetch,
	wire.APIQueueAck:   (*Server).queueAck,
}

// serveOperation serves all other requests of clients.
func (s *Server) serveOperation(c *rpc.Call) {
	req := c.API.NewRequest()
	if err := c.Decode(req); err != nil {
		c.ReplyError(err)
		return
	}
	if c.API == wire.APICreateTopic || c.API == wire.APIDeleteTopic { // they wait long, and alias no bytes
		c.DropBody()
	}
	who := s.caller(c)
	reply := func(resp wire.Message, err error) {
		s.Admission.Refused(who, err) // counts it if a limit is the cause
		respond(c, resp, err)
	}
	if s.Faults != nil && !s.session(c).relayed {
		s.serveLossy(who, req, c.Closer(), reply)
		return
	}
	s.Services.Serve(who, req, reply)
}

// PeerHandlers returns a handler for each request in ops.PeerTable.
func (s *Server) PeerHandlers() node.Handlers {
	own := node.Handlers{
		peer.APIPartitionLag: s.Coordinators.Groups.Backlogs.Serve,
		wire.APIReadAudit:    s.flushAudit,
		wire.APIFetch:        func(c *rpc.Call) { s.fetchAs(nil, c) },
		wire.APIListOffsets:  func(c *rpc.Call) { s.listOffsetsAs(nil, c) },
	}
	all := node.Handlers{}
	for _, op := range ops.PeerTable {
		api, _ := op.API()
		all[api] = s.servePeerOperation
		if serve := own[api]; serve != nil {
			all[api] = serve
		}
	}
	return all
}

func (s *Server) servePeerOperation(c *rpc.Call) {
	req := peer.NewRequest(c.API)
	if err := c.Decode(req); err != nil {
		c.ReplyError(err)
		return
	}
	reply := func(resp wire.Message, err error) { respond(c, resp, err) }
	if m, ok := req.(*wire.ManageRequest); ok && m.Action == manageapi.Relay {
		s.serveRelayed(m.Body, reply)
		return
	}
	s.Services.ServePeer(req, reply)
}

// flushAudit serves a broker that is about to read the audit trail.
func (s *Server) flushAudit(c *rpc.Call) {
	s.Security.Trail.FlushForReader(func() { c.Reply(&wire.ReadAuditResponse{}) })
}

// refuse responds with an error, and counts it if a limit caused it.
func (s *Server) refuse(c *rpc.Call, err error) {
	s.Admission.Refused(s.caller(c), err)
	c.ReplyError(err)
}

// respond sends the outcome of a request, and counts no refusal.
func respond(c *rpc.Call, resp wire.Message, err error) {
	switch err {
	case nil:
		c.Reply(resp)
	case dataplane.ErrPanic:
		c.Fail()
	default:
		c.ReplyError(err)
	}
}
