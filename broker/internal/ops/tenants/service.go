package tenants

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/purge"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// The pause between rounds grows with their cost.
const (
	minRound       = 250 * time.Millisecond
	roundPerBroker = 10 * time.Millisecond
	roundPerPart   = 50 * time.Microsecond
)

// A Service is one broker's view of the tenants. Its methods are safe for concurrent use and do not block.
type Service struct {
	cluster *admin.Service
	node    *node.Node
	delays  *delay.Coordinator
	purger  *purge.Service
	work    *work.Set

	directory atomic.Pointer[directory]
	known     atomic.Pointer[brokerapi.TopicSizes] // immutable; as of the last round
	started   bool                                 // belongs to Changed
}

// New returns a service whose rounds begin when Changed finds a quota.
func New(cluster *admin.Service, delays *delay.Coordinator, purger *purge.Service, work *work.Set) *Service {
	s := &Service{cluster: cluster, node: cluster.Node, delays: delays, purger: purger, work: work}
	s.directory.Store(new(directory).next(s.node.Image()))
	s.known.Store(new(brokerapi.TopicSizes))
	return s
}

// Changed follows the quotas and the users. Calls must not overlap.
func (s *Service) Changed(image *coord.Image) {
	d := s.directory.Load().next(image)
	s.directory.Store(d)
	if len(d.accounts) > 0 && !s.started {
		s.started = true
		s.work.NewQueue("a measurement of tenants", 1, 1).NewGroup().Go(s.run, func(error) {})
	}
}

// Limits implements dataplane.Tenants.
func (s *Service) Limits(t *coord.Topic) bool {
	d := s.directory.Load()
	return d.account(t) != nil || d.account(s.delayTarget(t)) != nil
}

func (s *Service) delayTarget(t *coord.Topic) *coord.Topic {
	if t.Config.DelayTarget == "" {
		return nil
	}
	return s.node.Image().AnyTopic(t.Config.DelayTarget)
}

// Admit implements dataplane.Tenants. The brokers' own writes are never refused, so a delay topic
// takes only what the tenant of its target has space for.
func (s *Service) Admit(t *coord.Topic, b wire.Batch, scheduled, retries bool) error {
	d, target := s.directory.Load(), s.delayTarget(t)
	own, next := d.account(t), d.account(target)
	if own == nil && next == nil {
		return nil
	}
	image := s.node.Image()
	bytes := int64(len(b)) * copies(image, t, b.Partition())
	if scheduled || t.Config.DelayTarget != "" {
		bytes = delay.SizeOf(b) * copies(image, t, anyDelayShard)
	}
	if next != own {
		if err := next.admit(bytes, false, retries); err != nil {
			return err
		}
	}
	return own.admit(bytes, wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name), retries)
}

func (s *Service) run(co *task.Coro) error {
	for {
		var pause time.Duration
		co.Try(func() error { // it logs a panic, and the next round may succeed
			pause = s.round(co)
			return nil
		})
		co.Sleep(max(pause, minRound))
	}
}

// round gives each account a new reading, and returns the pause that pays for it.
func (s *Service) round(co *task.Coro) time.Duration {
	d, image := s.directory.Load(), s.node.Image()
	old, known := *s.known.Load(), brokerapi.TopicSizes{}
	if len(d.accounts) == 0 {
		s.known.Store(&known)
		return 0
	}
	var req brokerapi.SizesRequest
	var pause time.Duration
	for t := range image.AllTopics() {
		if d.account(t) == nil {
			continue
		}
		pause += time.Duration(parts(image, t)) * roundPerPart
		req.Topics = append(req.Topics, t.ID)
		if len(old[t.ID]) < parts(image, t) {
			req.Recall = append(req.Recall, t.ID)
		}
	}
	covered := map[*account]int64{}
	for _, a := range d.accounts {
		covered[a] = a.status().charged
	}
	responses, silent := s.ask(co, req)

	readings := map[*account]reading{}
	for _, id := range req.Topics {
		t := image.TopicByID(id)
		known[id] = merge(id, old[id], responses)
		r := readings[d.account(t)]
		r.used += total(image, t, known[id])
		r.topics++
		r.partial = r.partial || len(known[id]) < parts(image, t)
		readings[d.account(t)] = r
	}
	s.known.Store(&known)
	brokers := int64(len(responses)) + silent
	for _, a := range d.accounts {
		r := readings[a]
		r.brokers, r.silent = brokers, silent
		a.mu.Lock()
		a.gate.update(r, covered[a], s.node.Now().Mono)
		a.mu.Unlock()
	}
	s.purgeFull(d, image, req.Topics)
	return max(pause, time.Duration(brokers)*roundPerBroker)
}

// purgeFull frees the space of trimmed records for the tenants at their limit.
func (s *Service) purgeFull(d *directory, image *coord.Image, topics []wire.TopicID) {
	for _, id := range topics {
		t := image.TopicByID(id)
		if d.account(t).status().share() < 1 {
			continue
		}
		for n := range int32(len(t.States)) {
			if p := s.node.Set().Replica(wire.PartitionID{Topic: id, Partition: n}); p != nil {
				s.purger.Hasten(p)
			}
		}
	}
}

// ask returns the brokers' responses, and how many that may lead gave none.
func (s *Service) ask(co *task.Coro, req brokerapi.SizesRequest) (responses []brokerapi.SizesResponse, silent int64) {
	var missing []wire.NodeID
	take := func(resp wire.Message) error {
		responses = append(responses, *resp.(*brokerapi.SizesResponse))
		return nil
	}
	co.Wait(func(done func(error)) {
		s.cluster.AskAll(&req, 0, take, func(nodes []wire.NodeID) {
			missing = nodes
			done(nil)
		})
	})
	if slices.Contains(missing, s.node.ID()) { // the reading must cover this broker's own writes
		responses = append(responses, *s.Sizes(&req))
	}
	for _, id := range missing {
		if b := s.node.Image().Broker(id); id != s.node.ID() && b != nil && !b.Fenced && !b.Witness() {
			silent++
		}
	}
	return responses, silent
}
