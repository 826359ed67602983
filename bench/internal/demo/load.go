package demo

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
)

// A loading sends records and follows each to its outcome.
type loading struct {
	p    *client.Producer
	hist mem.Hist // µs from the call that gave a record to its acknowledgement

	mu      sync.Mutex
	failed  error
	acked   int64
	killed  bool
	stall   time.Duration // longest wait for an acknowledgement since the kill
	started time.Time
	bytes   int64
}

func (d *demo) load() (*loading, error) { return newLoading(d.c) }

func newLoading(c *client.Client) (*loading, error) {
	// A small buffer: what waits in it would count as the broker's latency.
	p, err := c.NewProducer(client.ProducerOptions{BufferBytes: 2 << 20})
	if err != nil {
		return nil, err
	}
	return &loading{p: p, started: time.Now()}, nil
}

// send enqueues one record; done, if not nil, receives its acknowledgement.
func (l *loading) send(ctx context.Context, r client.Record, done func(client.Ack)) error {
	given := time.Now()
	l.bytes += int64(len(r.Key) + len(r.Value))
	return l.p.ProduceAsync(ctx, r, func(a client.Ack, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil {
			if l.failed == nil {
				l.failed = err
			}
			return
		}
		l.hist.Record(time.Since(given).Microseconds())
		if l.acked++; l.killed {
			l.stall = max(l.stall, time.Since(given))
		}
		if done != nil {
			done(a)
		}
	})
}

// kill kills a broker while records are in flight.
func (l *loading) kill(c *cluster.Cluster, node int) error {
	l.mu.Lock()
	l.killed = true
	l.mu.Unlock()
	return c.Kill(node)
}

// finish waits for all acknowledgements and returns the measurements.
func (l *loading) finish(ctx context.Context, name string) (step, error) {
	defer l.p.Close()
	if err := l.p.Flush(ctx); err != nil {
		return step{}, err
	}
	took := time.Since(l.started)
	l.mu.Lock()
	defer l.mu.Unlock()
	return step{Name: name, Records: l.acked, Bytes: l.bytes, Seconds: took.Seconds(),
		Failover: l.stall.Milliseconds(), P50: l.hist.Quantile(0.5), P99: l.hist.Quantile(0.99)}, l.failed
}

var readCommitted = client.ConsumerOptions{ReadCommitted: true}

// read calls f for every record of a range of a topic and returns the
// measurements.
func (d *demo) read(ctx context.Context, name, topic string, r client.Range, f func(*client.Message) error) (step, error) {
	s, started := step{Name: name}, time.Now()
	err := loadgen.ReadTopic(ctx, d.c, readCommitted, topic, r, func(records []client.Message) error {
		for i := range records {
			m := &records[i]
			s.Records++
			s.Bytes += int64(len(m.Key) + len(m.Value))
			if err := f(m); err != nil {
				return err
			}
		}
		d.say("%s: %d records", strings.TrimSpace(name), s.Records)
		return nil
	})
	s.Seconds = time.Since(started).Seconds()
	return s, err
}
