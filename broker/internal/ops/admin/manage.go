package admin

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// AskAll sends every broker a request that takes it about the given time. done receives
// the decoded responses in node order, and the brokers that gave none.
func AskAll[T any](s *Service, req *wire.ManageRequest, takes time.Duration, done func(responses []T, missing []wire.NodeID)) {
	image, nodes := s.Node.Image(), []wire.NodeID{}
	for _, b := range image.Brokers() {
		nodes = append(nodes, b.Node)
	}
	if len(nodes) == 0 { // feature level 1 registers no brokers
		nodes = append(nodes, s.Node.ID())
	}
	bodies := make([]string, len(nodes))
	var answered atomic.Int64
	for i, node := range nodes {
		resp := new(wire.ManageResponse)
		s.askWithin(takes+statusTimeout, image, node, req, resp, func(err error) {
			if err == nil {
				bodies[i] = resp.Body
			}
			if answered.Add(1) == int64(len(nodes)) {
				done(decodeAll[T](nodes, bodies))
			}
		})
	}
}

func decodeAll[T any](nodes []wire.NodeID, bodies []string) (responses []T, missing []wire.NodeID) {
	missing = []wire.NodeID{}
	for i, body := range bodies {
		var v T
		if manageapi.Decode(body, &v) == nil {
			responses = append(responses, v)
		} else {
			missing = append(missing, nodes[i])
		}
	}
	return responses, missing
}
