package broker

import (
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// broadcastTimeout bounds the wait for a broker that is failing but not yet fenced.
const broadcastTimeout = time.Second

// broadcast sends req to nodes. For each, onResult runs once, while the
// response is valid and possibly at the same time as for others. done follows.
func (b *Broker) broadcast(nodes []wire.NodeID, req wire.Message, onResult func(i int, resp wire.Message, err error), done func()) {
	finished := countdown(len(nodes), done)
	for i, node := range nodes {
		var once sync.Once
		resp := req.API().NewResponse()
		end := func(err error) {
			once.Do(func() {
				onResult(i, resp, err)
				finished()
			})
		}
		cancel := b.after(broadcastTimeout, func() { end(wire.CodeTimeout) })
		b.net.Call(node, peer.Service, req, resp, func(err error) {
			cancel()
			end(err)
		})
	}
}

// notifyAll broadcasts req to the live brokers and ignores the results.
func (b *Broker) notifyAll(req wire.Message, done func()) {
	b.broadcast(b.liveNodes(b.Image()), req, func(int, wire.Message, error) {}, done)
}

// publish submits cmd and waits until the live brokers have applied it.
func (b *Broker) publish(cmd coord.Command, done func(error)) {
	b.submit(cmd, func(r coord.Result, err error) {
		if err != nil {
			done(err)
			return
		}
		b.notifyAll(&wire.DescribeReplicasRequest{Index: r.Offset}, func() { done(nil) })
	})
}
