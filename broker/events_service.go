package broker

import (
	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/wire"
)

// maxEventBytes bounds one broker's part of a response, apart from its first event.
const maxEventBytes = 32 << 10

// eventService serves the events of the whole cluster.
func (b *Broker) eventService() (service, error) {
	return service{
		calls: map[wire.API]func(*wire.Call){wire.APIEvents: handle(b, b.clusterEvents)},
		peer:  map[wire.API]func(*wire.Call){wire.APIEvents: handlePeer(b.ownEvents)},
	}, nil
}

func (b *Broker) clusterEvents(_ *admission.Caller, req *wire.EventsRequest, reply func(wire.Message, error)) {
	nodes := b.liveNodes(b.Image())
	all := make([]wire.NodeEvents, len(nodes))
	b.broadcast(nodes, req, func(i int, resp wire.Message, err error) {
		if all[i] = (wire.NodeEvents{Node: nodes[i], Code: wire.CodeOf(err)}); err == nil {
			all[i] = resp.(*wire.EventsResponse).Nodes[0]
		}
	}, func() { reply(&wire.EventsResponse{Nodes: all}, nil) })
}

func (b *Broker) ownEvents(req *wire.EventsRequest, reply func(wire.Message, error)) {
	after := b.events.First() - 1
	for _, cursor := range req.After {
		if cursor.Node == b.config.Node {
			after = cursor.Seq
		}
	}
	found, lost, _ := b.events.After(after, 256)
	own := wire.NodeEvents{Node: b.config.Node, Lost: lost}
	for i := 0; i < len(found) && len(own.Lines) < maxEventBytes; i++ {
		own.Lines = append(append(own.Lines, found[i].JSON...), '\n')
	}
	reply(&wire.EventsResponse{Nodes: []wire.NodeEvents{own}}, nil)
}
