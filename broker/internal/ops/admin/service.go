package admin

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A Service serves the requests about brokers and placement. Its methods are safe for
// concurrent use and never block.
type Service struct {
	Node   *node.Node
	Topics *Topics
}

// statusTimeout bounds the wait for a broker's figures.
const statusTimeout = 2 * time.Second

// A query is a request to one broker and its outcome.
type query struct {
	node     wire.NodeID
	request  peer.NodeStatusRequest
	response peer.NodeStatusResponse
	err      error

	withFindings bool
	findings     []wire.Finding
	findingsErr  error
}

// gather runs the queries in parallel and calls done when each has an outcome.
func (s *Service) gather(image *coord.Image, queries []*query, done func()) {
	var left atomic.Int64
	left.Store(int64(len(queries)) + 1)
	finished := func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
	defer finished()
	for _, q := range queries {
		if q.withFindings {
			left.Add(1)
			health := new(wire.HealthResponse)
			s.ask(image, q.node, &wire.HealthRequest{}, health, func(err error) {
				if q.findingsErr = err; err == nil {
					q.findings = health.Findings
				}
				finished()
			})
		}
		status := new(peer.NodeStatusResponse)
		s.ask(image, q.node, &q.request, status, func(err error) {
			if q.err = err; err == nil {
				q.response = *status
			}
			finished()
		})
	}
}

// ask calls done once, within statusTimeout. After an error, resp may still change.
func (s *Service) ask(image *coord.Image, node wire.NodeID, req, resp wire.Message, done func(error)) {
	s.askWithin(statusTimeout, image, node, req, resp, done)
}

func (s *Service) askWithin(timeout time.Duration, image *coord.Image, node wire.NodeID, req, resp wire.Message, done func(error)) {
	if b := image.Broker(node); b != nil && b.Fenced {
		done(wire.CodeOffline)
		return
	}
	var once sync.Once
	cancel := s.Node.After(timeout, func() { once.Do(func() { done(wire.CodeTimeout) }) })
	s.Node.Net().Call(node, peernet.Service, req, resp, func(err error) {
		cancel()
		once.Do(func() { done(err) })
	})
}

func unknownTopic(name string) error {
	return wire.Errorf(wire.CodeUnknownTopic, "topic %.250q does not exist; `teralog topic ls` lists the topics", name)
}
