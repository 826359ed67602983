package mirror

import (
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// ServePeer carries out an order of another broker.
func (s *Service) ServePeer(req *wire.MirrorCutRequest, reply func(wire.Message, error)) {
	var o checkpoint.Request
	data, err := cut.Decode(req.Body, req.Data, &o)
	switch {
	case err != nil:
		reply(nil, err)
	case req.Action >= checkpoint.ActCopies && req.Action < checkpoint.ActActivity:
		o.ServeDelays(s.Host, req.Action, data, reply)
	case !s.Requests.TryTake(1):
		reply(nil, host.ErrBusy)
	default:
		var resp *wire.MirrorCutResponse
		s.Coroutines.Go(func(co *task.Coro) (err error) {
			resp, err = s.serve(co, &o, req.Action, data)
			return err
		}, func(err error) {
			s.Requests.Give(1)
			reply(resp, err)
		})
	}
}

func (s *Service) serve(co *task.Coro, o *checkpoint.Request, action uint8, data [][]byte) (*wire.MirrorCutResponse, error) {
	r, k := s.mirrors[o.Mirror], s.checkpointers.Find(o.Mirror)
	switch {
	case r == nil || r.Version != o.Version:
		return nil, checkpoint.ErrOtherVersion
	case action == checkpoint.ActProgress:
		return cut.NewResponse(nil, r.fetcher.AppendProgress(nil, o.Topics)), nil
	case action == checkpoint.ActBounds && len(data) == 1:
		return cut.NewResponse(nil), s.bounds.Set(r.ID, r.Version, o.BoundsBefore, o.Bounds, data[0])
	case action == checkpoint.ActActivity:
		return cut.NewResponse(k.Activity(r.hasTrouble())), nil
	case action == checkpoint.ActScan:
		err := r.fetcher.ScanTails(co, o.Tails)
		return cut.NewResponse(o.Tails), err
	case action == checkpoint.ActCompacted:
		passed, err := r.fetcher.CompactedPast(o.Tails)
		if !passed && err == nil {
			s.bounds.Limit(r.ID, r.Version, o.Tails) // so that the answer stays true
		}
		return cut.NewResponse(passed), err
	case action == checkpoint.ActCancel && k.Loaded():
		return cut.NewResponse(nil), k.CancelExported(co, r.Instance)
	case action == checkpoint.ActPreview && k.Loaded():
		return cut.NewResponse(k.Preview(co, r.Instance)), nil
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
