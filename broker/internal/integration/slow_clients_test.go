package integration

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

type slowDialer struct{ wire.Dialer }

func (d slowDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := d.Dialer.DialContext(ctx, network, addr)
	return testenv.SlowConn{Conn: c}, err
}

// writeLarge writes a record that takes a minute on a slow link.
func (r clusterRig) writeLarge(via *client.Client, topic string) {
	r.t.Helper()
	p, err := via.NewProducer(client.ProducerOptions{})
	r.ok(err)
	defer p.Close()
	_, err = p.Produce(r.t.Context(), client.Record{Topic: topic, Value: make([]byte, 60*testenv.SlowBytesPerSecond)})
	r.ok(err)
}

func (r clusterRig) pollWithin(limit time.Duration, via *client.Client, topic string, o client.ConsumerOptions) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	x, err := via.NewConsumer(o)
	r.ok(err)
	defer x.Close()
	r.ok(x.AssignTopic(ctx, topic, client.Range{From: client.Start(), To: client.End()}))
	_, err = x.Poll(ctx)
	r.ok(err)
}

func TestSlowLinkCompletesTransfers(t *testing.T) {
	withCluster(t, 1, func(r clusterRig) {
		defer time.Sleep(2 * time.Second) // for bytes on their way
		r.create("t", 1, 1)
		slow, err := client.New(client.Options{Servers: r.Addrs(), Dialer: slowDialer{r.Net}})
		r.ok(err)
		defer slow.Close()
		r.writeLarge(slow, "t")
		r.pollWithin(70*time.Second, slow, "t", client.ConsumerOptions{})
	})
}

func TestUnreadResponsesDelayNoOtherClient(t *testing.T) {
	withCluster(t, 1, func(r clusterRig) {
		defer time.Sleep(2 * time.Second) // for bytes on their way
		topic := r.create("t", 1, 1)
		r.writeLarge(r.client, "t")
		hoard := func(fetches int) *rpc.Conn {
			conn, err := rpc.Dial(r.t.Context(), slowDialer{r.Net}, r.Addrs()[0], rpc.DialOptions{})
			r.ok(err)
			at := wire.FetchPartition{Topic: topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
			req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Plain: true, Partitions: []wire.FetchPartition{at}}
			for range fetches {
				conn.Go(req, new(wire.FetchResponse), func(error) {})
			}
			time.Sleep(time.Second)
			return conn
		}
		defer hoard(60).Close()
		r.pollWithin(time.Second, r.client, "t", client.ConsumerOptions{Plain: true})

		for range 15 {
			defer hoard(3).Close()
		}
		r.awaitFinding(1, "responses that clients have yet to read")
		began := time.Now()
		r.writeLarge(r.client, "t")
		if took := time.Since(began); took > time.Second {
			t.Errorf("a write took %v", took)
		}
		for _, plain := range []bool{false, true} {
			r.pollWithin(time.Second, r.client, "t", client.ConsumerOptions{Plain: plain})
		}
	}, func(c *broker.Config, _ *broker.Env) { c.Memory, c.ConnMemory = 32<<20, 32<<20 })
}
