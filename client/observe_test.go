package client_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// A recorder sums a client's samples and keeps its log.
type recorder struct {
	mu   sync.Mutex
	sums map[string]int
	log  strings.Builder
}

func (m *recorder) Write(line []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.log.Write(line)
}

func (m *recorder) add(s client.Sample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name := string(s.Activity)
	if s.Err != nil {
		name += " failed"
	}
	m.sums[name]++
	m.sums[name+" records"] += s.Records
	m.sums[name+" bytes"] += s.Bytes
}

// observedClient returns a client whose recorder may be read once it is closed.
func (r *groupRig) observedClient() (*client.Client, *recorder) {
	m := &recorder{sums: map[string]int{}}
	c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net, Metrics: m.add, Logger: slog.New(slog.NewTextHandler(m, nil))})
	r.ok(err)
	r.t.Cleanup(func() { c.Close() })
	return c, m
}

func TestSamplesAddUp(t *testing.T) {
	withGroupRig(t, 1, 2, func(r *groupRig) {
		c, m := r.observedClient()
		p, err := c.NewProducer(client.ProducerOptions{Codec: wire.Snappy})
		r.ok(err)
		for n := range 50 {
			r.ok(p.ProduceAsync(r.ctx, client.Record{Topic: "t", Key: fmt.Append(nil, n), Value: fmt.Append(nil, n)}, nil))
		}
		r.ok(p.Flush(r.ctx))
		o := groupOptions()
		o.Range.To = client.End()
		r.fails(r.consume(r.member(c, o), new(numberLog)), client.ErrEnd)
		c.Close()

		r.equal("produced", m.sums["produce records"], 50)
		r.equal("consumed", m.sums["consume records"], 50)
		r.equal("fetched bytes", m.sums["fetch bytes"], max(m.sums["send bytes"], 1))
		if log := m.log.String(); !strings.Contains(log, `"new group assignment" group=`) || strings.Contains(log, "WARN") {
			t.Error(log)
		}
	})
}

func TestOutageIsLoggedOnceASecond(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		c, m := r.observedClient()
		p, err := c.NewProducer(client.ProducerOptions{DeliveryTimeout: 5 * time.Second})
		r.ok(err)
		record := client.Record{Topic: "t", Value: []byte("secret")}
		_, err = p.Produce(r.ctx, record)
		r.ok(err)
		r.Kill(1)
		p.Produce(r.ctx, record)
		c.Close()

		r.equal("failed records", m.sums["produce failed records"], 1)
		log := m.log.String()
		if n := strings.Count(log, `"connect failed" addr=node1:7400`); n < 1 || n > 6 || m.sums["connect failed"] <= n ||
			!strings.Contains(log, `"produce failed" topic=t part=0`) || strings.Contains(log, "secret") {
			t.Errorf("%v\n%s", m.sums, log)
		}
	})
}

func TestEachKindOfFailureIsSampled(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		c, m := r.observedClient()
		r.produce(1, 1)
		o := groupOptions()
		o.ProcessTimeout = 10 * time.Second
		r.wantPoll(r.member(c, o), 0)
		time.Sleep(time.Minute) // the member is lost
		x, err := c.NewConsumer(client.ConsumerOptions{})
		r.ok(err)
		p, err := c.NewProducer(client.ProducerOptions{})
		r.ok(err)
		_, err = p.Produce(r.ctx, client.Record{Topic: "t"})
		r.ok(err)
		r.ok(x.AssignTopic(r.ctx, "t", client.Range{From: client.End()}))
		go x.Poll(r.ctx)
		time.Sleep(time.Second) // a fetch waits at the broker

		r.Net.Stall(testcluster.Addr(1), true)
		r.ok(p.ProduceAsync(r.ctx, client.Record{Topic: "t"}, nil))
		go c.CreateTopic(r.ctx, client.TopicSpec{Name: "u"})
		time.Sleep(time.Second)
		r.Kill(1)
		r.Net.Stall(testcluster.Addr(1), false)
		time.Sleep(time.Second)
		c.Close()

		for _, name := range []string{"connect", "send failed", "fetch failed", "retry failed", "assign failed"} {
			if m.sums[name] == 0 {
				t.Errorf("no sample %q in %v", name, m.sums)
			}
		}
		r.equal("warnings", strings.Count(m.log.String(), `WARN msg="group membership lost"`), 1)
	})
}

func TestLateResponseIsNotSampledAgain(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		c, m := r.observedClient()
		p, err := c.NewProducer(client.ProducerOptions{DeliveryTimeout: time.Second})
		r.ok(err)
		_, err = p.Produce(r.ctx, client.Record{Topic: "t"})
		r.ok(err)
		r.Net.Stall(testcluster.Addr(1), true)
		_, err = p.Produce(r.ctx, client.Record{Topic: "t"})
		r.fails(err, client.ErrIndefinite)
		r.Net.Stall(testcluster.Addr(1), false)
		time.Sleep(time.Second)
		c.Close()
		r.equal("stored and failed", []int{m.sums["produce records"], m.sums["produce failed records"]}, "[1 1]")
	})
}

func TestResetIsLogged(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		c, m := r.observedClient()
		r.produce(10, 10)
		_, err := r.c.Trim(r.ctx, "t", 0, 4)
		r.ok(err)
		x, err := c.NewConsumer(client.ConsumerOptions{Reset: client.ResetStart})
		r.ok(err)
		r.ok(x.AssignTopic(r.ctx, "t", client.Range{From: client.At(1)}))
		_, err = x.Poll(r.ctx)
		r.ok(err)
		c.Close()
		r.equal("warnings", strings.Count(m.log.String(), `WARN msg="position reset" topic=t part=0`), 1)
	})
}

func TestBatchIsSampledBeforeItsCallbacks(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		c, m := r.observedClient()
		p, err := c.NewProducer(client.ProducerOptions{})
		r.ok(err)
		sampled := make(chan int, 1)
		r.ok(p.ProduceAsync(r.ctx, client.Record{Topic: "t"}, func(client.Ack, error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			sampled <- m.sums["produce records"]
		}))
		r.equal("sampled", <-sampled, 1)
	})
}
