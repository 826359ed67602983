package client_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func (r *logRig) setBroker(name, value string) {
	r.t.Helper()
	r.ok(r.c.Operator().AlterBrokerSettings(r.t.Context(), 0, map[string]string{name: value}))
}

// Work that a low rate holds up ends soon after the rate is raised.
func TestThrottlesChangeDuringTheWork(t *testing.T) {
	f := func(name, setting string, work func(*logRig) error) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLogRig(t, 1)
				r.setBroker(setting, "10KiB")
				r.ok(r.create("segment.bytes=5MiB", "max.batch.bytes=1MiB"))
				for range 60 {
					r.put(numbered(0, 100_000))
				}
				ended := make(chan error, 1)
				go func() { ended <- work(r) }()
				if time.Sleep(15 * time.Second); len(ended) > 0 {
					t.Fatalf("it was not throttled: %v", <-ended)
				}
				r.setBroker(setting, "1GiB")
				if time.Sleep(4 * time.Second); len(ended) == 0 {
					t.Error("it is still throttled")
				}
				r.ok(<-ended)
			})
		})
	}
	f("compaction", "compaction-rate", func(r *logRig) error {
		err := r.c.AlterTopic(r.t.Context(), "t", client.TopicChange{Set: []wire.Setting{{Key: "cleanup.policy", Value: "compact"}}})
		if err == nil {
			_, err = r.c.CompactTopic(r.t.Context(), "t")
		}
		return err
	})
	f("purge", "compaction-rate", func(r *logRig) error {
		if _, err := r.c.Trim(r.t.Context(), "t", 0, 1); err != nil {
			return err
		}
		return r.purge("t")
	})
}

func TestScrubRateChangesWithoutARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1) // without a scrub
		r.ok(r.create())
		r.fill(0, 20)
		scrubbed := func() bool { return r.Broker(1).Set().DirStats()[0].Cache.Scrubbed > 0 }
		if time.Sleep(time.Minute); scrubbed() {
			t.Fatal("the scrub is not off")
		}
		r.setBroker("scrub-rate", "1MiB")
		r.Await("the scrub has read something", scrubbed)
	})
}

func TestConnectionLimitsChangeForBothProtocols(t *testing.T) {
	const kafkaAddr = "node1:9092"
	f := func(protocol string, connect func(ctx context.Context, d wire.Dialer) error) {
		t.Run(protocol, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLogRig(t, 1, func(c *broker.Config, _ *broker.Env) { c.KafkaListen = kafkaAddr })
				connectMany := func() (refused int, took time.Duration) {
					began := time.Now()
					for range 20 {
						if connect(t.Context(), r.Net) != nil {
							refused++
						}
					}
					return refused, time.Since(began)
				}
				r.setBroker("accept-rate", "10")
				if refused, took := connectMany(); refused > 0 || took < 1700*time.Millisecond || took > 2*time.Second {
					t.Errorf("at 10 a second: %d refused, in %v", refused, took)
				}
				time.Sleep(time.Second)
				r.setBroker("accept-rate", "0")
				if refused, took := connectMany(); refused > 0 || took > 0 {
					t.Errorf("unlimited: %d refused, in %v", refused, took)
				}
				r.setBroker("max-connections", "50")
				if refused, _ := connectMany(); refused < 10 || refused > 12 { // the rig has one or two
					t.Errorf("%d of 60 refused at a limit of 50", refused)
				}
			})
		})
	}
	f("native", func(ctx context.Context, d wire.Dialer) error {
		conn, err := rpc.Dial(ctx, d, testcluster.Addr(1), rpc.DialOptions{})
		if err == nil {
			context.AfterFunc(ctx, conn.Close)
		}
		return err
	})
	f("Kafka", func(ctx context.Context, d wire.Dialer) error {
		conn, err := d.DialContext(ctx, "tcp", kafkaAddr)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		return askKafkaVersions(conn)
	})
}

// askKafkaVersions sends ApiVersions, and reads the size of its response.
func askKafkaVersions(conn net.Conn) error {
	if _, err := io.WriteString(conn, "\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x01\x00\x00"); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, 4))
	return err
}
