package mirror

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// ServePeer carries out one of checkpoint.Actions for another broker.
func (s *Service) ServePeer(req *wire.MirrorCutRequest, reply func(wire.Message, error)) {
	body, data, err := cut.ParseRequest(checkpoint.Actions, req)
	switch {
	case err != nil:
		reply(nil, err)
	case checkpoint.ServeDelays(s.Host, body, data, reply):
	default:
		var resp *wire.MirrorCutResponse
		s.Admit(func(co *task.Coro) (err error) {
			resp, err = s.serve(co, body, data)
			return err
		}, func(err error) { reply(resp, err) })
	}
}

func (s *Service) serve(co *task.Coro, body any, data [][]byte) (*wire.MirrorCutResponse, error) {
	to := body.(interface{ Addressee() checkpoint.Address }).Addressee()
	r, k := s.mirrors[to.Mirror], s.checkpointers.Find(to.Mirror)
	if r == nil || r.Version != to.Version {
		return nil, checkpoint.ErrOtherVersion
	}
	switch q := body.(type) {
	case checkpoint.ProgressRequest:
		return cut.NewResponse(nil, r.fetcher.AppendProgress(nil, q.Topics)), nil
	case checkpoint.BoundsRequest:
		err := s.bounds.Set(r.ID, r.Version, q.BoundsBefore, q.Bounds, slices.Concat(data...))
		return cut.NewResponse(r.fetcher.Crowding()), err
	case checkpoint.ActivityRequest:
		return cut.NewResponse(k.Activity(r.hasTrouble())), nil
	case checkpoint.ScanRequest:
		err := r.fetcher.ScanTails(co, q.Tails)
		return cut.NewResponse(q.Tails), err
	case checkpoint.CompactedRequest:
		passed, err := r.fetcher.CompactedPast(q.Tails)
		if !passed && err == nil {
			s.bounds.Limit(r.ID, r.Version, q.Tails) // so that the answer stays true
		}
		return cut.NewResponse(passed), err
	case checkpoint.CancelRequest:
		if k.Loaded() {
			return cut.NewResponse(nil), k.CancelExported(co, r.Instance)
		}
	case checkpoint.PreviewRequest:
		if k.Loaded() {
			return cut.NewResponse(k.Preview(co, r.Instance)), nil
		}
	}
	return nil, wire.Errorf(wire.CodeBusy, "%v", checkpoint.ErrUnreported)
}

// Settled returns the offset from which a partition must be neither compacted nor uploaded,
// because a forced promotion may take those records back.
func (s *Service) Settled(id wire.PartitionID) wire.Offset { return s.bounds.Of(s.Image(), id).Settled }

// Snapshot is checkpoint.Set.Snapshot.
func (s *Service) Snapshot(token wire.UUID, done func(checkpoint.Snapshot, error)) {
	s.checkpointers.Snapshot(token, done)
}

// Pause is checkpoint.Set.Pause.
func (s *Service) Pause(token wire.UUID, done func(error)) { s.checkpointers.Pause(token, done) }
