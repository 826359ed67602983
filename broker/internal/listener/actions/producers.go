package actions

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	maxIdleProducers = 64
	producerIdleTime = time.Minute
)

// A producerKey says which requests may use a producer. It includes what the
// producer has cached of the topic.
type producerKey struct {
	principal  string
	host       netip.Addr
	topic      wire.TopicID
	partitions int
}

// A producer serves one request at a time.
type producer struct {
	*client.Producer
	client *relayedClient
	key    producerKey
	expiry *time.Timer // while idle
}

// A producerPool keeps producers between requests. Partitions remember every producer
// id for a day, so a script must not use up one per record.
type producerPool struct {
	mu     sync.Mutex
	idle   []*producer // oldest first
	closed bool
}

// take removes an idle producer that matches, or returns nil.
func (pool *producerPool) take(match func(*producer) bool) *producer {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	i := slices.IndexFunc(pool.idle, match)
	if i < 0 {
		return nil
	}
	p := pool.idle[i]
	p.expiry.Stop()
	pool.idle = slices.Delete(pool.idle, i, i+1)
	return p
}

func (pool *producerPool) put(p *producer) {
	pool.mu.Lock()
	p.expiry = time.AfterFunc(producerIdleTime, func() { pool.discard(func(idle *producer) bool { return idle == p }) })
	pool.idle = append(pool.idle, p)
	pool.mu.Unlock()
	pool.discard(pool.surplus)
}

func (pool *producerPool) surplus(*producer) bool {
	return pool.closed || len(pool.idle) > maxIdleProducers
}

func (pool *producerPool) discard(match func(*producer) bool) {
	for p := pool.take(match); p != nil; p = pool.take(match) {
		p.client.Close()
	}
}

func (pool *producerPool) close() {
	pool.mu.Lock()
	pool.closed = true
	pool.mu.Unlock()
	pool.discard(pool.surplus)
}

// withProducer lends use a producer of the caller. After an error the producer is
// closed, so that it sends nothing once the caller has its response.
func (s *Service) withProducer(who *admission.Caller, t *coord.Topic, use func(*client.Producer) error) (err error) {
	key := producerKey{who.Identity(), who.Host, t.ID, len(t.Partitions)}
	p := s.producers.take(func(idle *producer) bool { return idle.key == key })
	if p == nil {
		p = &producer{key: key}
		if p.client, err = s.newClient(who); err != nil {
			return err
		}
		p.Producer, err = p.client.NewProducer(client.ProducerOptions{DeliveryTimeout: requestTimeout})
	}
	if err == nil {
		err = p.client.attempt(func() error { return use(p.Producer) })
	}
	if err != nil {
		if p.Producer != nil {
			p.Discard()
		}
		p.client.Close()
		return err
	}
	s.producers.put(p)
	return nil
}
