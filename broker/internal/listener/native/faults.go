package native

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/wire"
)

// serveLossy serves a request, but disconnects before the response to a commit that meets a fault.
func (s *Server) serveLossy(who *admission.Caller, req wire.Message, disconnect func(), reply ops.Reply) {
	serve := func(kind fault.Kind, name string, commits bool) {
		s.Services.Serve(who, req, func(resp wire.Message, err error) {
			if !commits || err != nil {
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
	}
	switch r := req.(type) {
	case *wire.OffsetCommitRequest:
		s.commitsProgress(r, func(ok bool) { serve(fault.LoseOffsetCommit, r.Group, ok) })
	case *wire.EndTxnRequest:
		serve(fault.LoseTxnCommit, r.Producer.TxnID, r.Commit)
	default:
		s.Services.Serve(who, req, reply)
	}
}

// commitsProgress tells a commit of processed records from the one with which a member
// notes where it begins in partitions that have no offset.
func (s *Server) commitsProgress(req *wire.OffsetCommitRequest, done func(ok bool)) {
	if len(req.Offsets) == 0 || req.Member == "" {
		done(len(req.Offsets) > 0)
		return
	}
	var ids []wire.PartitionID
	for _, o := range req.Offsets {
		ids = append(ids, o.ID)
	}
	s.Coordinators.Groups.Fetch(req.Group, ids, false, func(stored []wire.FetchedOffset, err error) {
		done(err == nil && !slices.ContainsFunc(stored, func(o wire.FetchedOffset) bool { return o.Offset < 0 }))
	})
}
