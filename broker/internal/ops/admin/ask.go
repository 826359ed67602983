package admin

import (
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// AskAll sends every broker a request that takes it about the given time. It then passes the
// responses to take in node order, without their byte slices, and to done the brokers that gave
// none or one that take refused.
func (s *Service) AskAll(req wire.Message, takes time.Duration, take func(wire.Message) error, done func(missing []wire.NodeID)) {
	image, nodes := s.Node.Image(), []wire.NodeID{}
	for _, b := range image.Brokers() {
		nodes = append(nodes, b.Node)
	}
	if len(nodes) == 0 { // no broker has registered yet
		nodes = append(nodes, s.Node.ID())
	}
	responses := make([]wire.Message, len(nodes))
	finished := work.Countdown(len(nodes), func() {
		missing := []wire.NodeID{}
		for i, resp := range responses {
			if resp == nil || take(resp) != nil {
				missing = append(missing, nodes[i])
			}
		}
		done(missing)
	})
	for i, node := range nodes {
		resp := peer.NewResponse(req.API())
		s.askWithin(takes+statusTimeout, image, node, req, resp, func(err error) {
			if err == nil {
				responses[i] = resp
			}
			finished()
		})
	}
}

// AskAllJSON is AskAll for an action of Manage.
func AskAllJSON[T any](s *Service, req *wire.ManageRequest, takes time.Duration, done func(responses []T, missing []wire.NodeID)) {
	var responses []T
	decode := func(resp wire.Message) error {
		var v T
		err := manageapi.Decode(resp.(*wire.ManageResponse).Body, &v)
		if err == nil {
			responses = append(responses, v)
		}
		return err
	}
	s.AskAll(req, takes, decode, func(missing []wire.NodeID) { done(responses, missing) })
}
