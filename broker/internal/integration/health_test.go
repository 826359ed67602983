package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A healthRig is a cluster with a client and the topic t.
type healthRig struct {
	*testcluster.Cluster
	t   *testing.T
	ctx context.Context
	c   *client.Client
}

func withHealthRig(t *testing.T, nodes int, f func(*healthRig), options ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
		defer cancel()
		r := &healthRig{Cluster: testcluster.Start(t, nodes, options...), t: t, ctx: ctx}
		r.connect()
		defer func() { r.c.Close() }()
		r.ok(r.c.CreateTopic(ctx, client.TopicSpec{Name: "t"}))
		r.reports("")
		f(r)
	})
}

func (r *healthRig) connect() {
	if r.c != nil {
		r.c.Close()
	}
	c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net})
	r.must(err)
	r.c = c
}

func (r *healthRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *healthRig) ok(_ any, err error) {
	r.t.Helper()
	r.must(err)
}

// reports waits until the problems are of exactly these kinds, sorted by name. It
// ignores a demotion, which may follow from them.
func (r *healthRig) reports(want string) {
	r.t.Helper()
	for deadline := time.Now().Add(90 * time.Second); ; time.Sleep(500 * time.Millisecond) {
		h, err := r.c.Health(r.ctx)
		r.must(err)
		var kinds []string
		for _, f := range h.Findings {
			if f.Severity == wire.SeverityProblem && f.Kind != "broker_demoted" && f.Cause != "" && f.Command != "" {
				kinds = append(kinds, f.Kind)
			}
		}
		if slices.Sort(kinds); strings.Join(slices.Compact(kinds), " ") == want {
			return
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("findings %+v, want %q", h.Findings, want)
		}
	}
}

func (r *healthRig) produce(bytes int) error {
	p, err := r.c.NewProducer(client.ProducerOptions{DeliveryTimeout: 3 * time.Second})
	r.must(err)
	defer p.Close()
	_, err = p.Produce(r.ctx, client.Record{Topic: "t", Value: make([]byte, bytes)})
	return err
}

func (r *healthRig) readFirst() error {
	x, err := r.c.NewConsumer(client.ConsumerOptions{})
	r.must(err)
	defer x.Close()
	r.must(x.AssignTopic(r.ctx, "t", client.Range{}))
	_, err = x.Poll(r.ctx)
	return err
}

func TestHealthOfBrokers(t *testing.T) {
	withHealthRig(t, 3, func(r *healthRig) {
		r.ok(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "lone", Partitions: 3, Replication: 1}))
		r.Stop(3)
		r.reports("broker_down partitions_offline under_min_isr under_replicated")
		r.Restart()
		r.reports("")
	})
}

func TestHealthOfFullDisk(t *testing.T) {
	f := func(watermarks bool) {
		withHealthRig(t, 1, func(r *healthRig) {
			total, _, _ := r.Disk(1).Space("data")
			r.Disk(1).SetCapacity(4096) // full even without the reserve
			for !watermarks && r.produce(900<<10) == nil {
			}
			r.reports("disk_full")
			r.Disk(1).SetCapacity(total)
			r.reports("")
		}, func(c *broker.Config, _ *broker.Env) {
			if !watermarks {
				c.Disk.Warn, c.Disk.Refuse, c.Disk.Protect = 100, 100, 100
			}
		})
	}
	f(true)
	f(false)
}

func TestHealthOfDamagedTopic(t *testing.T) {
	withHealthRig(t, 1, func(r *healthRig) {
		r.must(r.produce(100))
		r.Stop(1)
		r.Disk(1).KeepCache() // else reads are not verified
		r.must(r.Disk(1).FlipBit("data/topics/t/partition-0000/00000000000000000000.log", 150, 0))
		r.Restart()
		if err := r.readFirst(); !errors.Is(err, wire.CodeCorrupt) {
			r.t.Fatal(err)
		}
		r.reports("offsets_unreadable")
	})
}

func TestReadersWaitForARepair(t *testing.T) {
	lookUp := func(r *healthRig) error {
		_, err := r.c.Offset(r.ctx, "t", 0, client.AtTime(client.EventTime, 1))
		return err
	}
	f := func(read func(*healthRig) error, copies int, want wire.Code) {
		withHealthRig(t, 3, func(r *healthRig) {
			r.must(r.produce(100))
			for n := 1; n <= 3; n++ {
				r.Stop(n)
				r.Disk(n).KeepCache()
			}
			r.Restart()
			r.reports("")
			leader := int(r.Broker(1).Image().Topic("t").States[0].Leader)
			for i := range copies {
				r.must(r.Disk((leader-1+i)%3+1).FlipBit("data/topics/t/partition-0000/00000000000000000000.log", 150, 0))
			}
			if err := read(r); wire.CodeOf(err) != want {
				r.t.Errorf("with %d damaged copies: %v", copies, err)
			}
		})
	}
	for _, read := range []func(*healthRig) error{(*healthRig).readFirst, lookUp} {
		f(read, 2, wire.CodeOK)
		f(read, 3, wire.CodeCorrupt)
	}
}

func TestHealthOfWrongTierURL(t *testing.T) {
	store, url := vfs.NewMemFS(9), "file:///right"
	withHealthRig(t, 1, func(r *healthRig) {
		r.must(r.c.AlterTopic(r.ctx, "t", client.TopicChange{Set: []wire.Setting{{Key: "tier", Value: "on"}, {Key: "segment.bytes", Value: "1MiB"}}}))
		for range 3 {
			r.must(r.produce(900 << 10))
		}
		time.Sleep(5 * time.Second)
		restart := func(with string) {
			r.Stop(1)
			url = with
			r.Restart()
			time.Sleep(5 * time.Second)
		}
		restart("file:///wrong")
		r.reports("tier_unavailable")
		restart("file:///right")
		r.reports("")
		store.SetCapacity(4096)
		r.must(errors.Join(r.produce(900<<10), r.produce(900<<10)))
		r.reports("tier_failing")
	}, func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = url, store })
}

func TestHealthOfLostJournal(t *testing.T) {
	withHealthRig(t, 1, func(r *healthRig) {
		r.ok(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "sync", Settings: []wire.Setting{{Key: "flush", Value: "sync"}}}))
		p, err := r.c.NewProducer(client.ProducerOptions{})
		r.must(err)
		r.ok(p.Produce(r.ctx, client.Record{Topic: "sync"}))
		r.must(p.Close())
		time.Sleep(time.Second)
		r.CutPower(1)
		r.must(r.Disk(1).Remove("data/journal-0"))
		r.Restart()
		r.reports("")
		h, err := r.c.Health(r.ctx)
		if got := fmt.Sprint(h); !strings.Contains(got, "journal_damaged") {
			r.t.Errorf("got %s, %v; want journal_damaged", got, err)
		}
	})
}

func TestHealthOfUnavailableJournal(t *testing.T) {
	for op, shortage := range map[string]error{"write:journal": syscall.ENOSPC, "open:journal": syscall.EMFILE} {
		t.Run(op, func(t *testing.T) {
			withHealthRig(t, 1, func(r *healthRig) {
				warnsAfter := func(d time.Duration, want bool) {
					time.Sleep(d)
					h, err := r.c.Health(r.ctx)
					r.must(err)
					if got := strings.Contains(fmt.Sprint(h), "journal_unavailable"); got != want {
						r.t.Fatalf("after %v: got %v; want journal_unavailable: %t", d, h, want)
					}
				}
				r.Disk(1).Fail(op, 0, shortage)
				settings := []wire.Setting{{Key: "flush", Value: "sync"}}
				r.ok(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "sync", Settings: settings}))
				p, err := r.c.NewProducer(client.ProducerOptions{})
				r.must(err)
				r.ok(p.Produce(r.ctx, client.Record{Topic: "sync"}))
				r.must(p.Close())
				warnsAfter(10*time.Second, false)
				warnsAfter(40*time.Second, true)
				r.Disk(1).Heal()
				warnsAfter(5*time.Second, false) // without another write
				r.ok(r.Disk(1).Stat("data/journal-1"))
			})
		})
	}
}
