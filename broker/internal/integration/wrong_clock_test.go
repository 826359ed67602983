package integration

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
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

// everywhere makes w the system clock of all brokers.
func (w *wrongClock) everywhere(_ *broker.Config, e *broker.Env) {
	start := time.Now()
	e.TidyEvery = time.Second
	e.Now = clustertime.Machine(func() time.Duration { return time.Since(start) }, w.now)
}

func (w *wrongClock) now() time.Time {
	return time.Now().Add(time.Duration(w.millis.Load()) * time.Millisecond)
}

func TestDelaysAfterAllClocksStep(t *testing.T) {
	for size := 1; size <= 3; size++ {
		var clock wrongClock
		withCluster(t, size, func(r clusterRig) {
			due := wire.PartitionID{Topic: r.createEverywhere("due")}
			r.createEverywhere("later", "delay.target=due", "time.max.ahead=1h")
			p, err := r.client.NewProducer(client.ProducerOptions{})
			r.ok(err)
			defer p.Close()
			clock.set(8 * time.Hour)
			time.Sleep(time.Second)

			headers := []wire.Header{{Key: []byte("delay"), Value: []byte("20s")}}
			_, err = p.ProduceAll(r.t.Context(), []client.Record{{Topic: "later", Headers: headers, Time: clock.now()}}, nil)
			r.ok(err)
			record := client.Record{Topic: "due"}
			_, err = p.ScheduleAll(r.t.Context(), []client.DelayedRecord{{Record: record, After: 20 * time.Second}, {Record: record, At: clock.now()}})
			r.ok(err)
			for _, want := range []wire.Offset{1, 3} {
				time.Sleep(15 * time.Second)
				if got := r.Broker(1).Set().Replica(due).View().End; got != want {
					t.Errorf("%d brokers delivered %d records, want %d", size, got, want)
				}
			}
		}, clock.everywhere)
	}
}

func TestWrongStepOfAllClocksExpiresNothing(t *testing.T) {
	for _, size := range []int{1, 3} {
		var clock wrongClock
		withCluster(t, size, func(r clusterRig) {
			r.createEverywhere("orders", "retention.age=1h")
			held := r.createEverywhere("held", "hold.until="+time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
			trashed := r.createEverywhere("trashed", "trash.period=1h")
			r.ok(r.Call(1, &wire.DeleteTopicRequest{ID: trashed}, new(wire.DeleteTopicResponse)))
			for n, skew := range []time.Duration{eightDays, 0, -eightDays, 0} {
				r.write("orders", n, n+1)
				clock.set(skew)
				time.Sleep(12 * time.Second)
				r.expect("orders", n+1)
				if image := r.Broker(1).Image(); image.TopicByID(trashed) == nil || !image.TopicByID(held).Config.Held() {
					t.Errorf("step %d on %d brokers emptied the trash or ended the hold", n, size)
				}
			}
		}, clock.everywhere)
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
