package native

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/fault"
	"github.com/teralog/teralog/wire"
)

// routeFaults replaces the routes that faults affect.
func routeFaults(s *Server) {
	manage := clientActions(&s.Config)
	manage[fault.Action] = withJSON(s.Faults.Serve)
	s.routes[wire.APIManage].serve = handle(s, manage.serve)
	s.routes[wire.APIOffsetCommit].serve = handleLossy(s, fault.LoseOffsetCommit, groupHandlers{s.Coordinators.Groups}.commitOffsets,
		groupHandlers{s.Coordinators.Groups}.commitsProgress)
	s.routes[wire.APIEndTxn].serve = handleLossy(s, fault.LoseTxnCommit, txnHandlers{s.Coordinators.Txns}.end,
		func(req *wire.EndTxnRequest, done func(string, bool)) { done(req.Producer.TxnID, req.Commit) })
}

// commitsProgress tells a commit of processed records from the one with which a member
// notes where it begins in partitions that have no offset.
func (h groupHandlers) commitsProgress(req *wire.OffsetCommitRequest, done func(group string, ok bool)) {
	if len(req.Offsets) == 0 || req.Member == "" {
		done(req.Group, len(req.Offsets) > 0)
		return
	}
	var ids []wire.PartitionID
	for _, o := range req.Offsets {
		ids = append(ids, o.ID)
	}
	h.groups.Fetch(req.Group, ids, false, func(stored []wire.FetchedOffset, err error) {
		done(req.Group, err == nil && !slices.ContainsFunc(stored, func(o wire.FetchedOffset) bool { return o.Offset < 0 }))
	})
}

// handleLossy is handle, but closes the connection before the response to a commit that meets a fault.
func handleLossy[T any, R request[T]](s *Server, kind fault.Kind, serve func(*admission.Caller, R, func(wire.Message, error)),
	commits func(req R, done func(name string, ok bool))) func(*wire.Call) {
	return func(c *wire.Call) {
		disconnect := c.Closer()
		handle(s, func(who *admission.Caller, req R, reply func(wire.Message, error)) {
			commits(req, func(name string, ok bool) {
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
			})
		})(c)
	}
}
