package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestHealthWarnsBeforeLimits(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		cluster := testcluster.Start(t, 1, func(c *broker.Config, env *broker.Env) {
			c.MaxConnections, c.KafkaListen, env.MaxFiles = 40, "node1:9092", 400
		})
		connect := func() *client.Client {
			c, err := client.New(client.Options{Servers: cluster.Addrs(), Dialer: cluster.Net})
			check(c, err)
			t.Cleanup(func() { c.Close() })
			check(c.Health(t.Context()))
			return c
		}
		c := connect()
		warnsAfter := func(cause string, fill func()) {
			t.Helper()
			for _, want := range []bool{false, true} {
				if want {
					fill()
					time.Sleep(time.Second)
				}
				h, err := c.Health(t.Context())
				check(h, err)
				if got := fmt.Sprint(h.Findings); strings.Contains(got, cause) != want {
					t.Errorf("got %s; want a warning of %q: %v", got, cause, want)
				}
			}
		}
		warnsAfter("90000 of at most 100000 producers", func() {
			id, err := c.CreateTopic(t.Context(), client.TopicSpec{Name: "busy", Partitions: 1})
			check(id, err)
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: id, MaxBytes: 256})
			check(builder.Add(0, nil, nil, nil))
			buf, err := builder.Build()
			check(buf, err)
			defer buf.Release()
			var req wire.ProduceRequest
			for n := wire.ProducerID(1); n <= 90_000; n++ {
				wire.Batch(buf.B).SetProducer(n, 0, 0)
				if req.Batches = append(req.Batches, slices.Clone(buf.B)); n%500 == 0 {
					req.Acks, req.TimeoutMillis = wire.AcksAll, 5000
					check(nil, cluster.Call(1, &req, new(wire.ProduceResponse)))
					req.Batches = nil
				}
			}
			time.Sleep(20 * time.Second)
		})
		warnsAfter("of at most 200 replicas", func() {
			check(c.CreateTopic(t.Context(), client.TopicSpec{Name: "wide", Partitions: 180}))
		})
		warnsAfter("the Kafka listener has 36 of at most 40", func() {
			for range 36 {
				conn, err := cluster.Net.DialContext(t.Context(), "tcp", "node1:9092")
				check(conn, err)
				t.Cleanup(func() { conn.Close() })
			}
		})
		warnsAfter("the native listener has", func() {
			for range 35 {
				connect()
			}
		})
	})
}

func TestMetadataTablesWarnBeforeLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		preview := func(image *coord.Image, cmd coord.Command) *coord.Image {
			next, err := image.Preview(cmd, mem.Now{})
			if err != nil {
				t.Fatal(err)
			}
			return next
		}
		base := preview(testcluster.Start(t, 1).Broker(1).Image(), coord.CreateTopic{Name: "t", Partitions: 1})
		for _, c := range []struct {
			table string
			check func(*health.Report, *coord.Image)
			count int
			want  string
		}{
			{auth.UserTable, security.CheckLimits, 45_000, "50000 users"},
			{acl.Table, security.CheckLimits, 45_000, "50000 access rules"},
			{admission.QuotaTable, security.CheckLimits, 45_000, "50000 quotas"},
			{admission.ClientQuotaTable, security.CheckLimits, 18_000, "20000 client quotas"},
			{"mirrors", mirror.CheckLimits, 29, "the cluster has 29 of at most 32 mirrors"},
			{"mirror.holds", mirror.CheckLimits, 29, "topic t has 29 of at most 32 mirrors"},
		} {
			ops := make([]coord.Op, c.count)
			for i := range ops {
				ops[i] = coord.Op{Table: c.table, Key: fmt.Sprintf("%d/%05d", base.Topic("t").ID, i)}
			}
			below := base
			for some := range slices.Chunk(ops[1:], 1000) {
				below = preview(below, coord.Put{Ops: some})
			}
			for image, want := range map[*coord.Image]bool{below: false, preview(below, coord.Put{Ops: ops[:1]}): true} {
				r := new(health.Report)
				c.check(r, image)
				if got := fmt.Sprint(r.Findings()); strings.Contains(got, c.want) != want {
					t.Errorf("got %s; want a warning of %q: %v", got, c.want, want)
				}
			}
		}
	})
}
