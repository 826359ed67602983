package integration

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var kafkaSeeds = flag.Uint64("kafka-seeds", 1, "runs of TestKafkaMirrorUnderFaults")

// Unlike the simulator, this runs real goroutines, deadlines and old protocol versions. A seed
// fixes the operations and the faults, but not the order of goroutines.
func TestKafkaMirrorUnderFaults(t *testing.T) {
	testenv.Medium(t)
	for seed := range *kafkaSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			versions := kafka11
			if seed%3 < 2 {
				versions = nil
			}
			fromKafka(t, 3, versions, func(a, b *site) {
				(&faultRun{Rand: rand.New(rand.NewPCG(seed, 0)), a: a, b: b}).run()
			})
		})
	}
}

// A faultRun moves orders/0 from a to b.
type faultRun struct {
	*rand.Rand
	a, b   *site
	writes int
	open   []func() // each ends a transaction
}

func (r *faultRun) run() {
	a, b := r.a, r.b
	a.codec = wire.None
	a.must(a.write("orders", strings.Repeat("x", 4<<10))) // it exceeds the limits that the copy gets
	a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "segment.bytes", Value: "4KiB"}, {Key: "max.batch.bytes", Value: "4KiB"}}}))
	a.commit(0)
	r.work()
	b.must(b.CreateMirror(b.ctx, a.spec("dr")))
	time.Sleep(time.Second)
	for range 5 {
		r.work()
		heal := r.fault()
		r.work()
		r.sleep(2 * time.Second)
		heal()
		if records, _ := b.read("orders"); strings.Contains(fmt.Sprint(records), "aborted") {
			b.t.Fatalf("the copy shows %v", records)
		}
	}
	for _, end := range r.open {
		end()
	}
	time.Sleep(3 * time.Second) // for the markers
	r.promote()
	want, _ := a.read("orders")
	b.holds("orders", strings.Join(want, " "))
	b.want("group offset and differences", []any{b.committed(), b.differences()}, []any{a.committed(), "[]"})
	b.must(b.begin("own").Commit(b.ctx))
}

func (r *faultRun) sleep(most time.Duration) { time.Sleep(time.Duration(r.Int64N(int64(most)))) }

func (r *faultRun) work() {
	a := r.a
	for range 4 {
		r.writes++
		switch r.IntN(8) {
		case 0:
			txn := a.begin(fmt.Sprint("aborted", r.writes))
			r.open = append(r.open, func() { a.must(txn.Abort(a.ctx)) })
		case 1:
			txn := a.begin(fmt.Sprint("committed", r.writes))
			r.open = append(r.open, func() { a.must(txn.Commit(a.ctx)) })
		case 2, 3:
			if len(r.open) > 0 {
				r.open[0]()
				r.open = r.open[1:]
			}
		case 4:
			a.commit(value(a.Offset(a.ctx, "orders", 0, client.End()))(a).Offset)
		case 5:
			a.set("orders", "time.type", []string{"event", "append"}[r.IntN(2)])
		default:
			a.codec = []wire.Codec{wire.None, wire.Snappy}[r.IntN(2)]
			a.must(a.write("orders", fmt.Sprint(r.writes)))
		}
	}
}

func (r *faultRun) fault() (heal func()) {
	s, n := []*site{r.a, r.b}[r.IntN(2)], 1+r.IntN(3)
	if leader := s.Broker(n).Image().Topic("orders").States[0].Leader; r.IntN(2) == 0 && leader != wire.NoNode {
		n = int(leader)
	}
	listener := fmt.Sprintf("anode%d:9092", n)
	switch r.IntN(6) {
	case 0:
		s.Net.Stall(listener, true)
		return func() { s.Net.Stall(listener, false) }
	case 1:
		s.Net.Cut(listener)
		s.Net.CutAfter(listener, -1, r.Int64N(3000))
		return func() { s.Net.CutAfter(listener, -1, -1) }
	case 2:
		s.Isolate(n)
		return func() { s.Kill(n); s.Restart() }
	case 3:
		s.Stop(n)
	default:
		s.Kill(n)
	}
	return func() { s.Restart() }
}

// promote has one fault at any point of the promotion.
func (r *faultRun) promote() {
	var promoting sync.WaitGroup
	var err error
	promoting.Go(func() { _, err = r.b.PromoteMirror(r.b.ctx, "dr", false) })
	r.sleep(8 * time.Second)
	heal := r.fault()
	r.sleep(3 * time.Second)
	heal()
	promoting.Wait()
	r.b.must(err)
}
