package tenants

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/purge"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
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
	cursor  *changes.Cursor

	directory atomic.Pointer[directory]
	known     syncmap.Map // immutable sizes by part, by wire.TopicID; as of the last round
	ledger    ledger      // belongs to run
	started   bool        // belongs to Changed
}

// New returns a service whose rounds begin when Changed finds a quota.
func New(cluster *admin.Service, feed *changes.Feed, delays *delay.Coordinator, purger *purge.Service, work *work.Set) *Service {
	s := &Service{cluster: cluster, node: cluster.Node, delays: delays, purger: purger, work: work, cursor: feed.NewCursor()}
	s.directory.Store(new(directory).next(s.node.Image()))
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

// NearlyFull reports whether t counts for a tenant that has used 95 % of its quota.
func (s *Service) NearlyFull(t *coord.Topic) bool {
	a := s.directory.Load().account(t)
	return a != nil && a.nearlyFull()
}

// AnyNearlyFull reports whether NearlyFull holds for the topics of some tenant.
func (s *Service) AnyNearlyFull() bool {
	for _, a := range s.directory.Load().accounts {
		if a.nearlyFull() {
			return true
		}
	}
	return false
}

func (s *Service) delayTarget(t *coord.Topic) *coord.Topic {
	if t.Config.DelayTarget == "" {
		return nil
	}
	return s.node.Image().AnyTopic(t.Config.DelayTarget)
}

// Admit implements dataplane.Tenants. Releases of delayed records are never refused, so a delay topic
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
	d := s.directory.Load()
	if len(d.accounts) == 0 {
		for id := range s.ledger.topics {
			s.known.Delete(id)
		}
		s.ledger = ledger{}
		return 0
	}
	covered := map[*account]int64{}
	for _, a := range d.accounts {
		covered[a] = a.status().charged
	}
	changed := changes.Topics{All: true}
	if s.ledger.silent == 0 { // otherwise it would only delay the round
		changed = s.cursor.Await(co)
	}
	image := s.node.Image()
	pause := s.measure(co, d, image, s.ledger.due(d, image, changed))
	full := map[*account]bool{}
	for _, a := range d.accounts {
		a.mu.Lock()
		a.gate.update(s.ledger.reading(a), covered[a], s.node.Now().Mono)
		a.mu.Unlock()
		if a.status().share() >= 1 {
			full[a] = true
		}
	}
	if len(full) > 0 {
		s.purgeFull(full, image)
	}
	return max(pause, time.Duration(s.ledger.brokers)*roundPerBroker)
}

// sizesOf returns nil for a topic that has not been measured.
func (s *Service) sizesOf(id wire.TopicID) map[int32]int64 {
	value, _ := s.known.Load(id)
	sizes, _ := value.(map[int32]int64)
	return sizes
}

// measure brings topics up to date in the ledger, and returns the pause that pays for it.
func (s *Service) measure(co *task.Coro, d *directory, image *coord.Image, topics []wire.TopicID) (pause time.Duration) {
	l := &s.ledger
	var req peer.SizesRequest
	for _, id := range topics {
		t := image.TopicByID(id)
		if d.account(t) == nil {
			l.set(id, posting{})
			s.known.Delete(id)
			continue
		}
		pause += time.Duration(parts(image, t)) * roundPerPart
		req.Topics = append(req.Topics, id)
		if len(s.sizesOf(id)) < parts(image, t) {
			req.Recall = append(req.Recall, id)
		}
	}
	if len(req.Topics) == 0 && l.silent == 0 && l.brokers > 0 {
		return 0
	}
	responses, silent := s.ask(co, req)
	l.brokers, l.silent = int64(len(responses))+silent, silent
	for _, id := range req.Topics {
		t, sizes, reported := image.TopicByID(id), merge(id, s.sizesOf(id), responses), 0
		s.known.Store(id, sizes)
		l.set(id, posting{d.account(t), total(image, t, sizes), len(sizes) < parts(image, t)})
		for _, r := range responses {
			reported += len(r.Led[id])
		}
		if reported != parts(image, t) { // a failover is under way
			l.again = append(l.again, id)
		}
	}
	return pause
}

// purgeFull frees the space of trimmed records for the tenants at their limit.
func (s *Service) purgeFull(full map[*account]bool, image *coord.Image) {
	for _, id := range slices.Sorted(maps.Keys(s.ledger.topics)) {
		t := image.TopicByID(id)
		if t == nil || !full[s.ledger.topics[id].account] {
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
func (s *Service) ask(co *task.Coro, req peer.SizesRequest) (responses []peer.SizesResponse, silent int64) {
	var missing []wire.NodeID
	take := func(resp wire.Message) error {
		responses = append(responses, *resp.(*peer.SizesResponse))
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
