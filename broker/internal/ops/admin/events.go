package admin

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// maxEventBytes bounds one broker's part of a response, apart from its first event.
const maxEventBytes = 32 << 10

// Events gathers the events of the live brokers.
func (s *Service) Events(_ *admission.Caller, req *wire.EventsRequest, reply func(wire.Message, error)) {
	nodes := s.Node.LiveNodes(s.Node.Image())
	all := make([]wire.NodeEvents, len(nodes))
	s.Node.Broadcast(nodes, req, func(i int, resp wire.Message, err error) {
		if all[i] = (wire.NodeEvents{Node: nodes[i], Code: wire.CodeOf(err)}); err == nil {
			all[i] = resp.(*wire.EventsResponse).Nodes[0]
		}
	}, func() { reply(&wire.EventsResponse{Nodes: all}, nil) })
}

// Events returns this broker's events after the request's cursor.
func (l *Local) Events(req *wire.EventsRequest, reply func(wire.Message, error)) {
	after := l.Recorder.First() - 1
	for _, cursor := range req.After {
		if cursor.Node == l.Node.ID() {
			after = cursor.Seq
		}
	}
	found, lost, _ := l.Recorder.After(after, 256)
	own := wire.NodeEvents{Node: l.Node.ID(), Lost: lost}
	for i := 0; i < len(found) && len(own.Lines) < maxEventBytes; i++ {
		own.Lines = append(append(own.Lines, found[i].JSON...), '\n')
	}
	reply(&wire.EventsResponse{Nodes: []wire.NodeEvents{own}}, nil)
}
