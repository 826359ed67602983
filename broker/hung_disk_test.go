package broker_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage"
)

func TestFrozenControllerDiskCostsFiveSeconds(t *testing.T) {
	kafkaAddr := func(n int) string { return fmt.Sprintf("node%d:9092", n) }
	withFirewall(t, 3, func(r firewalledRig) {
		ctx, n := r.t.Context(), int(r.Broker(1).Quorum().Leader.ID)
		r.create("t", 3, 3)
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		writeAll := func() {
			for partition := range int32(3) {
				_, err := p.Produce(ctx, client.Record{Topic: "t", Partition: partition, Pinned: true})
				r.ok(err)
			}
		}
		dialKafka := func() (net.Conn, error) { return r.Net.DialContext(ctx, "tcp", kafkaAddr(n)) }
		writeAll()
		conn, err := dialKafka()
		r.ok(err)
		defer conn.Close()

		thawed, began := make(chan struct{}), time.Now()
		thaw := sync.OnceFunc(func() { close(thawed) })
		defer thaw()
		r.Disk(n).BeforeOp(func(op storage.Op) error {
			if op.Kind == storage.OpWrite || op.Kind == storage.OpSync {
				<-thawed
			}
			return nil
		})
		writeAll()
		if took := time.Since(began); took > 5*time.Second {
			r.t.Errorf("writes stalled for %v", took)
		}
		conn.SetReadDeadline(began.Add(5 * time.Second))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			r.t.Errorf("a Kafka connection to the frozen broker: got %v, want its end", err)
		}
		accepts := func() bool {
			conn, err := dialKafka()
			return err == nil && conn.Close() == nil
		}
		if accepts() {
			r.t.Error("the frozen broker accepts Kafka clients, although it cannot name the new leaders")
		}
		thaw()
		r.Await("the Kafka port is open again", accepts)
		r.awaitISR(n, "t", 3)
	}, func(c *broker.Config, _ *broker.Env) { c.KafkaListen = kafkaAddr(int(c.Node)) })
}
