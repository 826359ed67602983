package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// An auditLoad is three brokers on real disks and sockets. The first also commits the events of 40 further trails.
type auditLoad struct {
	*testing.B
	brokers []*Broker
}

func startAuditLoad(b *testing.B) auditLoad {
	load, configs := auditLoad{B: b, brokers: make([]*Broker, 3)}, make([]Config, 3)
	var peers []string
	for n := range configs {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		load.must(err)
		peers = append(peers, fmt.Sprintf("%d@%v", n+1, ln.Addr()))
		load.must(ln.Close())
	}
	ctx, stop := context.WithCancel(context.Background())
	var started, running sync.WaitGroup
	for n := range configs {
		c := DefaultConfig()
		for _, s := range [][2]string{{"node", strconv.Itoa(n + 1)}, {"peers", strings.Join(peers, ",")}, {"data-dir", b.TempDir()}, {"audit", "true"}} {
			load.must(c.Set(s[0], s[1]))
		}
		started.Go(func() {
			env, err := NewEnv(slog.New(slog.DiscardHandler))
			load.must(err)
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			load.must(err)
			load.brokers[n], err = New(c, env)
			load.must(err)
			running.Go(func() { load.brokers[n].Run(ctx, ln) })
		})
	}
	b.Cleanup(func() { stop(); running.Wait() })
	started.Wait()
	for slices.ContainsFunc([]wire.NodeID{1, 2, 3}, func(n wire.NodeID) bool { return !load.brokers[0].Image().Broker(n).Active() }) {
		time.Sleep(10 * time.Millisecond)
	}
	return load
}

func (l auditLoad) must(err error) {
	if err != nil {
		panic(err)
	}
}

// discardedCopies stands for the brokers that hold copies, whose work does not pass through the metadata log.
type discardedCopies struct{}

func (discardedCopies) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	if req, ok := req.(*peer.CopyAuditRequest); ok {
		resp := resp.(*peer.CopyAuditResponse)
		for _, part := range req.Parts {
			resp.Sizes = append(resp.Sizes, part.Offset+int64(len(part.Data)))
		}
	}
	done(nil)
}

// record has each of 40 trails count a read by so many principals each second, until ctx ends.
func (l auditLoad) record(ctx context.Context, principals int) (refusing func() int) {
	first, set := l.brokers[0], work.NewSet(l.brokers[0].env.Now, slog.New(slog.DiscardHandler))
	var trails []*audit.Trail
	for n := range wire.NodeID(40) {
		c := first.security.Trail.Config
		c.Node, c.Work, c.FS, c.Peers = 100+n, set, vfs.NewMemFS(1), discardedCopies{}
		c.Dir = "spool"
		l.must(c.FS.Mkdir(c.Dir))
		trails = append(trails, audit.New(c))
	}
	go set.Run(ctx)
	go func() {
		tick := time.NewTicker(time.Second / time.Duration(len(trails)))
		defer tick.Stop()
		for n := 0; ctx.Err() == nil; n++ {
			<-tick.C
			from := wire.Offset(1e9 + n/len(trails)*100)
			for p := range int32(principals) {
				who := &admission.Caller{Principal: fmt.Sprint("service-", p), Tenant: "default", Host: netip.AddrFrom4([4]byte{10, 0, byte(p >> 8), byte(p)})}
				trails[n%len(trails)].Access(who, dataplane.Access{Op: wire.OpRead, Topic: "orders", Bytes: 30000, Ahead: true,
					Ranges: []dataplane.OffsetRange{{Partition: p % 48, First: from, Last: from + 99}}})
			}
		}
	}()
	return func() int {
		return len(slices.DeleteFunc(slices.Clone(trails), func(t *audit.Trail) bool { return !t.Behind() }))
	}
}

// stored returns the records and bytes of the audit topic.
func (l auditLoad) stored() (records, bytes float64) {
	if p := l.brokers[0].Set().Replica(wire.PartitionID{Topic: coord.AuditTopic}); p != nil {
		v := p.View()
		all, err := v.Log.Backlog(0, v.End, 0)
		l.must(err)
		return float64(v.End), float64(all.Bytes)
	}
	return 0, 0
}

// transfer returns how long the controller takes to give a partition a new leader.
func (l auditLoad) transfer(id wire.PartitionID) time.Duration {
	first, began, done := l.brokers[0], time.Now(), make(chan error, 1)
	to := first.Image().Partition(id).Leader%3 + 1
	first.node.Coord().Submit(coord.TransferLeader{ID: id, To: to}, func(_ coord.Result, err error) { done <- err })
	l.must(<-done)
	for first.Image().Partition(id).Leader != to {
		time.Sleep(time.Millisecond)
	}
	return time.Since(began)
}

// BenchmarkAuditTrail measures what the trail of 40 brokers takes in 20 s, and how long elections take meanwhile.
//
//	go test ./broker -run '^$' -bench AuditTrail -benchtime 1x
func BenchmarkAuditTrail(b *testing.B) {
	for _, principals := range []int{0, 250, 1000} {
		b.Run(fmt.Sprint("principals=", principals), func(b *testing.B) {
			l, created := startAuditLoad(b), make(chan error, 1)
			l.brokers[0].node.Coord().Submit(coord.CreateTopic{Name: "t", Partitions: 1, Replication: 3}, func(_ coord.Result, err error) { created <- err })
			l.must(<-created)
			ctx, stop := context.WithCancel(b.Context())
			defer stop()
			refusing := l.record(ctx, principals)
			time.Sleep(10 * time.Second)
			records, bytes := l.stored()
			began := time.Now()
			var elections []time.Duration
			for time.Since(began) < 20*time.Second {
				elections = append(elections, l.transfer(wire.PartitionID{Topic: l.brokers[0].Image().Topic("t").ID}))
				time.Sleep(200 * time.Millisecond)
			}
			lastRecords, lastBytes := l.stored()
			slices.Sort(elections)
			b.ReportMetric((lastRecords-records)/time.Since(began).Seconds(), "records/s")
			b.ReportMetric((lastBytes-bytes)/time.Since(began).Seconds()/1e6, "MB/s")
			b.ReportMetric(elections[len(elections)/2].Seconds()*1e3, "election-p50-ms")
			b.ReportMetric(elections[len(elections)-1].Seconds()*1e3, "election-max-ms")
			b.ReportMetric(elections[len(elections)*9/10].Seconds()*1e3, "election-p90-ms")
			b.ReportMetric(float64(refusing()), "refusing")
		})
	}
}
