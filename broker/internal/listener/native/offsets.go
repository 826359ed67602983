package native

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func (s *Server) listOffsets(c *rpc.Call) { s.listOffsetsAs(s.caller(c), c) }

func (s *Server) listOffsetsAs(who *admission.Caller, c *rpc.Call) {
	var req wire.ListOffsetsRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	s.Data.ListOffsets(who, req.Queries, req.ReadCommitted, func(results []wire.OffsetResult, err error) {
		respond(c, &wire.ListOffsetsResponse{Results: results}, err)
	})
}
