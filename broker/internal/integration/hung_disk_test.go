package integration

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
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
		r.Disk(n).BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite || op.Kind == vfs.OpSync {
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

// freeze blocks those kinds of operation on node n's disk for d.
func (r clusterRig) freeze(n int, d time.Duration, kinds ...string) {
	until := time.Now().Add(d)
	r.Disk(n).BeforeOp(func(op vfs.Op) error {
		if slices.Contains(kinds, op.Kind) {
			time.Sleep(time.Until(until))
		}
		return nil
	})
}

// The disk also holds the metadata, so the leader does not learn that it is replaced.
func TestStalledDiskKeepsLeaderAcks(t *testing.T) {
	f := func(name string, lasts time.Duration, kinds ...string) {
		t.Run(name, func(t *testing.T) {
			withFirewall(t, 3, func(r firewalledRig) {
				id := r.create("t", 1, 3)
				r.write("t", 0, 1)
				n := int(r.state(1, "t").Leader)
				r.freeze(n, lasts, kinds...)
				builder := wire.NewBuilder(wire.BuilderOptions{Topic: id})
				builder.AddValues(time.Now().UnixMilli(), [][]byte{{1}})
				buf, err := builder.Build()
				r.ok(err)
				defer buf.Release()
				acked := wire.Offset(0)
				for began := time.Now(); time.Since(began) < lasts+time.Second; time.Sleep(50 * time.Millisecond) {
					req := &wire.ProduceRequest{Acks: wire.AcksLeader, TimeoutMillis: 10_000, Batches: []wire.Batch{buf.B}}
					var resp wire.ProduceResponse
					if r.Call(n, req, &resp) == nil && resp.Results[0].Code == wire.CodeOK {
						acked = resp.Results[0].Base
					}
				}
				successor := int(r.state(n, "t").Leader)
				if successor == n {
					r.t.Fatalf("node %d still leads", n)
				}
				if end := r.Broker(successor).Set().Replica(wire.PartitionID{Topic: id}).View().End; end <= acked {
					r.t.Errorf("offset %d was acknowledged, but the new leader's log ends at %d", acked, end)
				}
			})
		})
	}

	f("flushes", 6*time.Second, vfs.OpSync)
	f("appends", 4500*time.Millisecond, vfs.OpWrite, vfs.OpSync)
}
