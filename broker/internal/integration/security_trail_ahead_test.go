package integration

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// took returns how long a request takes that must succeed.
func (r auditedRequest) took(t *testing.T, send func(any) (bool, string)) time.Duration {
	t.Helper()
	began := time.Now()
	if _, response := send(r.request); !regexp.MustCompile(r.served).MatchString(response) {
		t.Errorf("%s: %.500s", routeOf(r.request), response)
	}
	return time.Since(began)
}

func TestBothAuditModesGiveTheSameTrail(t *testing.T) {
	trails := map[string][]string{}
	for _, mode := range []string{"sync", "ahead"} {
		withLogins(t, 3, func(_ context.Context, s *secured) {
			requests, trail := s.auditedRequests(), &trailReader{secured: s}
			s.want(nil, s.alter("orders", "audit.flush="+mode))
			alice := (&matrix{secured: s}).connect("alice")
			for _, r := range slices.Repeat(requests, 2) {
				r.took(t, alice.send)
				trails[mode] = append(trails[mode], trail.news(dataActions...)...)
			}
			s.Stop(1)
			s.Restart(1)
			time.Sleep(time.Minute)
			trails[mode] = append(trails[mode], trail.news(dataActions...)...)
		}, withKafka)
	}
	if len(trails["sync"]) < 16 || !slices.Equal(trails["sync"], trails["ahead"]) {
		t.Errorf("sync:  %q\nahead: %q", trails["sync"], trails["ahead"])
	}
}

func TestNoticeOutlastsAPowerLossAndALostDisk(t *testing.T) {
	testenv.Medium(t)
	var clock wrongClock
	f := func(name string, nodes int, fault func(*secured)) {
		t.Run(name, func(t *testing.T) {
			withLogins(t, nodes, func(_ context.Context, s *secured) {
				requests, trail := s.auditedRequests(), &trailReader{secured: s}
				s.want(nil, s.alter("orders", "audit.flush=ahead"))
				for _, r := range requests {
					if _, logsIn := r.request.(httpRequest); logsIn {
						continue
					}
					s.leadOrdersAt1()
					s.beforeAuditSync(slowSync)
					alice := (&matrix{secured: s}).connect("alice")
					r.took(t, alice.send)
					time.Sleep(2 * time.Second)
					trail.news()
					clock.set(-time.Hour)
					offset := s.endOfOrders()
					if took := r.took(t, alice.send); took > 100*time.Millisecond {
						t.Errorf("%s has waited for %v", routeOf(r.request), took)
					}
					clock.set(0)
					fault(s)
					if r.action == "read" {
						offset = 0
					}
					notice := func(a wire.AuditRecord) bool {
						return a.Seq >= trail.next && a.Principal == "alice" && a.Outcome == "unknown" && a.Widened && a.Covers(0, offset)
					}
					if all := s.trail()[r.action+" orders"]; !slices.ContainsFunc(all, notice) {
						t.Errorf("%s: no notice has offset %d: %+v", routeOf(r.request), offset, all)
					}
				}
			}, withKafka, clock.option)
		})
	}
	f("power loss", 1, func(s *secured) {
		s.CutPower(1)
		s.Restart(1)
		time.Sleep(5 * time.Second)
	})
	f("lost disk", 3, func(s *secured) { s.loseDisk(1) })
}

func TestNoticeDoesNotOutlastAFailingDisk(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.auditedRequests()
		s.want(nil, s.alter("orders", "audit.flush=ahead"))
		p := must(s.alice.NewProducer(client.ProducerOptions{}))
		defer p.Close()
		defer s.fetchWithoutReading(ctx, p)()
		must(p.Produce(ctx, client.Record{Topic: "orders"}))
		s.beforeAuditSync(func() error { return syscall.EIO })
		time.Sleep(2 * time.Second)
		var resp wire.ProduceResponse
		s.want(nil, s.aliceConn().Do(ctx, &wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{twoRecords(s.orders)}}, &resp))
		s.want(wire.CodeBusy, resp.Results[0].Code)
		s.wantAuditFinding("audit_spool_failing", true)
		s.Disk(1).BeforeOp(nil)
		s.wantWriteInTrail(must(p.Produce(ctx, client.Record{Topic: "orders"})).Offset)
	})
}

func TestAuditedWriteIsRecordedDuringItsReplication(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		write := s.auditedRequests()[0]
		alice := (&matrix{secured: s}).connect("alice")
		const flush = 20 * time.Millisecond
		for n := 1; n <= 3; n++ {
			s.Disk(n).BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSync {
					time.Sleep(flush)
				}
				return nil
			})
		}
		fastest := time.Hour
		for range 10 {
			fastest = min(fastest, write.took(t, alice.send))
			time.Sleep(5 * flush)
		}
		if fastest >= 2*flush {
			t.Errorf("a write takes %v with flushes of %v", fastest, flush)
		}
	}, withKafka)
}

func TestDelayTopicWaitsAsItsStrictestOrigin(t *testing.T) {
	f := func(target, own []string, wantWait bool) {
		t.Helper()
		withLogins(t, 1, func(ctx context.Context, s *secured) {
			s.want(nil, s.alter("orders", target...))
			must(s.admin.CreateTopic(ctx, client.TopicSpec{Name: "later"}))
			s.want(nil, s.alter("later", append(own, "delay.target=orders")...))
			p := must(s.admin.NewProducer(client.ProducerOptions{}))
			defer p.Close()
			r := client.Record{Topic: "later", Headers: []wire.Header{{Key: []byte("delay"), Value: []byte("1h")}}}
			must(p.Produce(ctx, r))
			s.beforeAuditSync(slowSync)
			began := time.Now()
			must(p.Produce(ctx, r))
			if waits := time.Since(began) > 100*time.Millisecond; waits != wantWait || len(s.trail()["write later"]) == 0 {
				t.Errorf("with %q for the target and %q of its own, it waits: %t", target, own, waits)
			}
		})
	}
	ahead := []string{"audit=on", "audit.flush=ahead"}
	f(ahead, nil, false)
	f(ahead, []string{"audit=writes"}, true)
	f(ahead, []string{"audit=reads"}, false)
	f([]string{"audit=on"}, ahead, true)
	f([]string{"audit=off"}, ahead, false)
}

func TestAuditFlushNeedsTheClustersRight(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.allow(wire.OpAll)
		change := client.TopicChange{Set: []wire.Setting{{Key: "audit.flush", Value: "ahead"}}}
		s.want(wire.CodeDenied, s.alice.AlterTopic(ctx, "orders", change))
		s.want(nil, s.admin.AlterTopic(ctx, "orders", change))
		s.want(wire.CodeInvalidSetting, s.alter("orders", "audit.flush=never"))
	})
}

func TestDrainedBrokerTakesCopiesOnlyIfNoOtherDoes(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.auditedRequests()
		s.want(nil, s.admin.DrainNode(ctx, 3))
		time.Sleep(time.Second)
		s.beforeAuditCopy(3, func() error {
			time.Sleep(100 * time.Millisecond) // too little for it to count as out of sync
			return nil
		})
		began := time.Now()
		s.web(1, "alice").get("fetch?topic=orders&offset=0", 200)
		if took := time.Since(began); took > 50*time.Millisecond {
			t.Errorf("a read took %v", took)
		}
		s.beforeAuditCopy(2, diskFull)
		s.web(1, "alice").post("records?topic=orders", `{}`, 200)
		s.loseDisk(1)
		s.wantWriteInTrail(1)
	})
}

// Node 1 of the sample has crashed with uncommitted events.
func TestLevel5SampleOfAuditEvents(t *testing.T) {
	f := func(lostFile bool) {
		synctest.Test(t, func(t *testing.T) {
			r := loadSample(t, 5, 3)
			if files := auditFiles(r.Disk(1)); lostFile {
				r.ok(r.Disk(1).Remove(files[0]))
			}
			r.Restart()
			time.Sleep(time.Minute)
			r.ok(r.client.UpgradeCluster(t.Context(), false))
			var trail strings.Builder
			r.ok(r.client.ReadAudit(t.Context(), time.Time{}, func(line []byte) error {
				_, err := trail.WriteString(string(line) + "\n")
				return err
			}))
			for pattern, want := range map[string]int{`"write".*"audited","outcome":"ok".*"0:0-9"`: 1, `"read".*"audited".*"0:0-9"`: 1, "was writing": 1, "audit.gap": 0} {
				if got := regexp.MustCompile(pattern).FindAllString(trail.String(), -1); len(got) != want {
					t.Errorf("file lost: %t; got %q for %s", lostFile, got, pattern)
				}
			}
		})
	}
	f(false)
	f(true)
}
