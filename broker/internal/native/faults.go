package native

import (
	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/internal/fault"
	"github.com/teralog/teralog/wire"
)

// routeFaults replaces the routes that faults affect.
func routeFaults(s *Server) {
	manage := clientActions(&s.Config)
	manage[fault.Action] = withJSON(s.Faults.Serve)
	s.routes[wire.APIManage].serve = handle(s, manage.serve)
	s.routes[wire.APIOffsetCommit].serve = handleLossy(s, fault.LoseOffsetCommit, groupHandlers{s.Coordinators.Groups}.commitOffsets,
		func(req *wire.OffsetCommitRequest) (string, bool) { return req.Group, len(req.Offsets) > 0 })
	s.routes[wire.APIEndTxn].serve = handleLossy(s, fault.LoseTxnCommit, txnHandlers{s.Coordinators.Txns}.end,
		func(req *wire.EndTxnRequest) (string, bool) { return req.Producer.TxnID, req.Commit })
}

// handleLossy is handle, but closes the connection before the response to a commit that meets a fault.
func handleLossy[T any, R request[T]](s *Server, kind fault.Kind, serve func(*admission.Caller, R, func(wire.Message, error)), commits func(R) (name string, ok bool)) func(*wire.Call) {
	return func(c *wire.Call) {
		disconnect := c.Closer()
		handle(s, func(who *admission.Caller, req R, reply func(wire.Message, error)) {
			name, ok := commits(req)
			serve(who, req, func(resp wire.Message, err error) {
				if !ok || err != nil {
					reply(resp, err)
					return
				}
				s.Faults.Committed(kind, name, func(lose bool) {
					if lose {
						disconnect()
					}
					reply(resp, nil)
				})
			})
		})(c)
	}
}
