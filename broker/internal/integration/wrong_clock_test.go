package integration

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const eightDays = 8 * 24 * time.Hour

// A wrongClock is the wall clock of broker 1.
type wrongClock struct{ millis atomic.Int64 }

func (w *wrongClock) set(skew time.Duration) { w.millis.Store(skew.Milliseconds()) }

func (w *wrongClock) option(c *broker.Config, e *broker.Env) {
	e.TidyEvery = time.Second
	if machine := e.Now; c.Node == 1 {
		e.Now = func() mem.Now {
			now := machine()
			now.Wall += w.millis.Load()
			return now
		}
	}
}

func TestWrongClockOfALeader(t *testing.T) {
	for skew, finding := range map[time.Duration]string{eightDays: "192h0m0s ahead", -eightDays: "192h0m0s behind"} {
		var clock wrongClock
		clock.set(skew)
		withCluster(t, 3, func(r clusterRig) {
			id := wire.PartitionID{Topic: r.create("orders", 1, 1)}
			r.place(2, id.Topic, 1)
			r.write("orders", 0, 10)
			r.place(2, id.Topic, 1, 2, 3)
			appended := time.UnixMilli(r.Broker(1).Set().Replica(id).View().Log.LastAppendTime())
			if off := time.Since(appended); off.Abs() > time.Minute {
				t.Errorf("with a skew of %v, the append time is %v old", skew, off)
			}
			for range 2 {
				r.Stop(1)
				r.Restart(1)
				time.Sleep(3 * time.Second)
			}
			r.awaitFinding(2, "node 1 is "+finding)
			r.expect("orders", 10)
		}, clock.option)
	}
}

func TestLoneBrokerExpiresNothingAfterAJump(t *testing.T) {
	var clock wrongClock
	withCluster(t, 1, func(r clusterRig) {
		id := wire.PartitionID{Topic: r.createEverywhere("orders", "retention.age=1m")}
		trashed := r.createEverywhere("trashed", "trash.period=1d")
		r.ok(r.Call(1, &wire.DeleteTopicRequest{ID: trashed}, new(wire.DeleteTopicResponse)))
		r.write("orders", 0, 10)
		clock.set(eightDays)
		for n := 10; n < 13; n++ {
			r.Kill(1)
			r.Restart(1)
			r.write("orders", n, n+1)
			time.Sleep(3 * time.Second)
		}
		r.expect("orders", 13)
		r.awaitFinding(1, "downtime or a clock jump")
		if r.Broker(1).Image().TopicByID(trashed) == nil {
			t.Error("the trash was emptied")
		}
		time.Sleep(time.Minute)
		if start := r.Broker(1).Set().Replica(id).View().Start; start < 10 {
			t.Errorf("the log starts at %d once its retention has really passed, want at least 10", start)
		}
	}, clock.option)
}

func TestDelayAfterAnAppendInTheFuture(t *testing.T) {
	var clock wrongClock
	clock.set(eightDays)
	withCluster(t, 1, func(r clusterRig) {
		due := wire.PartitionID{Topic: r.createEverywhere("due")}
		r.createEverywhere("later", "delay.target=due")
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		defer p.Close()
		for n := range wire.Offset(2) {
			headers := []wire.Header{{Key: []byte("delay"), Value: []byte("1s")}}
			_, err := p.ProduceAll(r.t.Context(), []client.Record{{Topic: "later", Headers: headers}}, nil)
			r.ok(err)
			r.Await(fmt.Sprint("record ", n, " is delivered"), func() bool { return r.Broker(1).Set().Replica(due).View().End > n })
			clock.set(0)
			time.Sleep(2 * time.Second)
		}
	}, clock.option)
}

// The time of a survivor's last metadata entry decides whether it may rejoin.
func TestSurvivorWithAWrongClockRejoins(t *testing.T) {
	var clock wrongClock
	clock.set(eightDays)
	withCluster(t, 5, func(r clusterRig) {
		time.Sleep(time.Second) // founders compare their clocks once they have registered
		r.createEverywhere("a")
		r.write("a", 0, 5)
		r.Stop(1)
		r.create("missed", 1, 1)
		r.Restart(1)
		r.continueFrom(5, "2,3,4")
		r.rejoin(1)
	}, clock.option)
}
