package integration

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// A injectRig has three brokers, which accept faults unless they start while production is set.
type injectRig struct {
	*testcluster.Cluster
	t          *testing.T
	production bool
}

func withInjectRig(t *testing.T, f func(*injectRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &injectRig{t: t}
		r.Cluster = testcluster.Start(t, 3, func(_ *broker.Config, env *broker.Env) {
			if !r.production {
				fault.Enable(env, struct{ fault.Host }{})
			}
		})
		_, err := r.client(nil).CreateTopic(t.Context(), client.TopicSpec{Name: "t"})
		if err = errors.Join(err, r.ask(fault.Request{Op: fault.OpAdd, Token: "a", Fault: fault.Fault{Kind: fault.LoseOffsetCommit}})); err != nil {
			t.Fatal(err)
		}
		f(r)
	})
}

func (r *injectRig) client(metrics func(client.Sample)) *client.Client {
	c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net, Metrics: metrics})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { c.Close() })
	return c
}

func (r *injectRig) ask(req fault.Request) (err error) {
	for n := range 3 {
		err = errors.Join(err, r.Call(n+1, manageapi.Request(fault.Action, req), new(wire.ManageResponse)))
	}
	return err
}

// commitAll commits for several groups at once, and checks how many responses are lost.
func (r *injectRig) commitAll(want int32) {
	r.t.Helper()
	var lost atomic.Int32
	var all sync.WaitGroup
	for _, group := range "abcdefgh" {
		c := r.client(func(s client.Sample) {
			if _, refused := errors.AsType[wire.Code](s.Err); s.Activity == client.ActivityRetry && !refused {
				lost.Add(1)
			}
		})
		all.Go(func() {
			if err := c.SetGroupOffsets(r.t.Context(), string(group), client.GroupOffset{TopicPartition: client.TopicPartition{Topic: "t"}}); err != nil {
				r.t.Error(err)
			}
		})
	}
	if all.Wait(); lost.Load() != want {
		r.t.Fatalf("%d responses were lost, want %d", lost.Load(), want)
	}
}

func (r *injectRig) restart(production bool) {
	for n := range 3 {
		r.Stop(n + 1)
	}
	r.production = production
	r.Restart()
}

func TestAFaultFiresOnceInTheCluster(t *testing.T) {
	withInjectRig(t, func(r *injectRig) {
		r.commitAll(1)
		r.commitAll(0)
	})
}

func TestHealthWarnsOfFaults(t *testing.T) {
	withInjectRig(t, func(r *injectRig) {
		f := func(req fault.Request, want ...string) {
			t.Helper()
			err := r.ask(req)
			health, err2 := r.client(nil).Health(r.t.Context())
			if err := errors.Join(err, err2); err != nil {
				r.t.Fatal(err)
			}
			var got []string
			for _, finding := range health.Findings {
				if finding.Kind == "fault_injected" {
					got = append(got, strings.TrimPrefix(finding.Command, "teralog dev fault "))
				}
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				r.t.Fatalf("after %s health suggests %q, want %q", req.Op, got, want)
			}
		}

		f(fault.Request{Op: fault.OpStatus}, "clear")
		f(fault.Request{Op: fault.OpAdvance, Token: "b", Millis: 1000}, "clear", "reset-clock")
		f(fault.Request{Op: fault.OpClear}, "reset-clock")
		f(fault.Request{Op: fault.OpResetClock, Token: "c"})
	})
}

func TestAnAdvancedClockStampsNoBatch(t *testing.T) {
	withInjectRig(t, func(r *injectRig) {
		err := r.ask(fault.Request{Op: fault.OpAdvance, Token: "b", Millis: 48 * time.Hour.Milliseconds()})
		time.Sleep(time.Second)
		p, err2 := r.client(nil).NewProducer(client.ProducerOptions{})
		if err := errors.Join(err, err2); err != nil {
			r.t.Fatal(err)
		}
		if _, err := p.Schedule(r.t.Context(), client.Record{Topic: "t"}, time.Now().Add(time.Hour)); err != nil {
			r.t.Fatal(err)
		}
		time.Sleep(time.Second)
		for _, partition := range r.Broker(1).Set().Partitions() {
			if v := partition.View(); v.Log.GreatestTime() > time.Now().Add(time.Minute).UnixMilli() {
				r.t.Errorf("%s has a record of %v", partition.Topic(), time.UnixMilli(v.Log.GreatestTime()))
			} else if partition.Topic() == "t" && v.End != 1 {
				r.t.Error("the record was not delivered")
			}
		}
	})
}

func TestProductionIgnoresFaults(t *testing.T) {
	withInjectRig(t, func(r *injectRig) {
		r.restart(true)
		for _, op := range []fault.Op{fault.OpStatus, fault.OpAdd, fault.OpAdvance, fault.OpKill} {
			if err := r.ask(fault.Request{Op: op}); !errors.Is(err, wire.CodeUnsupported) {
				r.t.Fatal(op, err)
			}
		}
		r.commitAll(0)
		r.restart(false)
		r.commitAll(1)
	})
}
