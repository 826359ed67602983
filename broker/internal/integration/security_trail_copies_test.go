package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// deniedReads has alice log in at a node and be denied a read, so many times. It returns how long that took.
// Her repeated logins stay uncommitted for minutes, and the denials for up to a second.
func (s *secured) deniedReads(node, times int) time.Duration {
	began := time.Now()
	for range times {
		s.web(node, "alice").get("fetch?topic=orders&offset=0", 403)
	}
	return time.Since(began)
}

// wantDeniedReads checks the trail's count of them once the broker's process has ended.
func (s *secured) wantDeniedReads(node int, want int64) {
	s.t.Helper()
	got := map[string]int64{}
	s.want(nil, s.admin.Operator().ScanAudit(s.t.Context(), client.AuditOptions{}, func(line []byte) error {
		var r wire.AuditRecord
		err := json.Unmarshal(line, &r)
		if int(r.Node) == node && (r.Principal == "alice" || r.Action == "audit.gap") {
			got[r.Outcome] += r.Count
		}
		return err
	}))
	if len(got) != 2 || got["ok"] != want || got["denied"] != want {
		s.t.Errorf("events by outcome: %v, want %d logins and denials", got, want)
	}
	time.Sleep(3 * time.Second)
	for n := 1; n <= 3; n++ {
		if left := auditFiles(s.Disk(n)); len(left) > 0 {
			s.t.Errorf("node %d keeps %q", n, left)
		}
	}
}

func auditFiles(disk *vfs.MemFS) (names []string) {
	for _, e := range must(disk.ReadDir("data")) {
		if strings.HasPrefix(e.Name, "audit-") {
			names = append(names, "data/"+e.Name)
		}
	}
	return names
}

func sizeWithoutPadding(disk *vfs.MemFS, name string) int64 {
	file := must(disk.Open(name, vfs.ReadWrite))
	defer file.Close()
	content := must(io.ReadAll(io.NewSectionReader(file, 0, must(file.Size()))))
	for len(content) > 0 && content[len(content)-1] == 0xff {
		content = content[:len(content)-1]
	}
	return int64(len(content))
}

func (s *secured) beforeAuditCopy(node int, f func() error) {
	s.Disk(node).BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && (strings.Contains(op.Name, ".node") || strings.HasSuffix(op.Name, "audit-probe")) {
			return f()
		}
		return nil
	})
}

func (s *secured) wantAuditFinding(kind string, want bool) {
	s.t.Helper()
	findings := must(s.admin.Health(s.t.Context())).Findings
	if slices.ContainsFunc(findings, func(f wire.Finding) bool { return f.Kind == kind }) != want {
		s.t.Errorf("want %s: %t, got %v", kind, want, findings)
	}
}

func TestLostDiskLosesAndRepeatsNoAuditEvent(t *testing.T) {
	testenv.Medium(t)
	var clock wrongClock
	f := func(name string, before, after func(*secured)) {
		t.Run(name, func(t *testing.T) {
			withLogins(t, 3, func(_ context.Context, s *secured) {
				s.deniedReads(1, 3)
				before(s)
				s.deniedReads(1, 4)
				s.Kill(1)
				s.Disk(2).BeforeOp(nil)
				s.Disk(3).BeforeOp(nil)
				after(s)
				s.Restart()
				time.Sleep(10 * time.Second)
				s.wantDeniedReads(1, 7)
			}, clock.option)
		})
	}
	nothing := func(*secured) {}
	wipe := func(s *secured) { s.Wipe(1) }
	f("crash", nothing, nothing)
	f("lost disk", nothing, wipe)
	f("all crash", nothing, func(s *secured) {
		s.Kill(2)
		s.Kill(3)
		s.Wipe(1)
	})
	f("slow copies", func(s *secured) {
		s.beforeAuditCopy(2, slowSync)
		s.beforeAuditCopy(3, slowSync)
	}, wipe)
	for _, stale := range []int{2, 3} {
		fill := func(s *secured) { s.beforeAuditCopy(stale, diskFull) }
		f(fmt.Sprint("short copy at ", stale), fill, wipe)
	}
	f("only the own log is whole", func(s *secured) { s.Isolate(1) }, func(*secured) { time.Sleep(2 * time.Minute) })
	f("short logs", nothing, func(s *secured) {
		for _, name := range auditFiles(s.Disk(1)) {
			file := must(s.Disk(1).Open(name, vfs.ReadWrite))
			s.want(nil, file.Truncate(sizeWithoutPadding(s.Disk(1), name)-20))
			s.want(nil, file.Close())
		}
	})
	f("padding lost in a power cut", nothing, func(s *secured) {
		for _, name := range slices.DeleteFunc(auditFiles(s.Disk(1)), func(name string) bool { return strings.Contains(name, ".node") }) {
			file, from := must(s.Disk(1).Open(name, vfs.ReadWrite)), sizeWithoutPadding(s.Disk(1), name)-20
			must(file.WriteAt(make([]byte, 4096), from))
			s.want(nil, file.Close())
		}
	})
	f("stalled disk", func(s *secured) {
		time.Sleep(3 * time.Second)
		until := time.Now().Add(20 * time.Second)
		s.beforeAuditSync(func() error {
			time.Sleep(time.Until(until))
			return syscall.EIO
		})
		s.t.Cleanup(func() { time.Sleep(time.Until(until)) })
	}, wipe)
	f("wrong clock", func(*secured) { clock.set(-time.Hour) }, wipe)
}

func TestLostAuditFileIsNotSkipped(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 5, func(_ context.Context, s *secured) {
		s.Kill(5) // so that no other broker may commit its copies
		time.Sleep(10 * time.Second)
		s.Kill(4)
		s.Kill(3)
		for range 3 { // without a controller, each minute gets a file
			s.deniedReads(1, 2)
			time.Sleep(70 * time.Second)
		}
		s.Kill(1)
		own := slices.DeleteFunc(auditFiles(s.Disk(1)), func(name string) bool { return strings.Contains(name, ".node") })
		removed := 0
		for i, name := range own[1:] {
			if stream, _, _ := strings.Cut(name, "."); strings.HasPrefix(own[i], stream) {
				s.want(nil, s.Disk(1).Remove(own[i]))
				removed++
			}
		}
		if removed < 2 {
			t.Fatalf("too few files wait: %q", own)
		}
		s.Restart(1, 3, 4)
		time.Sleep(time.Minute)
		s.wantDeniedReads(1, 6)
	})
}

func TestAuditEventsOfARemovedBroker(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		gone := s.Join()
		s.deniedReads(gone, 5)
		s.Kill(gone)
		s.want(nil, s.admin.DecommissionNode(ctx, wire.NodeID(gone), false))
		s.Await("the removal", func() bool { return s.Broker(1).Image().Broker(wire.NodeID(gone)) == nil })
		s.Kill(3)
		time.Sleep(2 * time.Minute)
		s.wantAuditFinding("audit_behind", true)
		s.Restart(3)
		time.Sleep(time.Minute)
		s.wantAuditFinding("audit_behind", false)
		s.wantDeniedReads(gone, 5)
	})
}

func TestFailingAuditCopyDelaysOneResponse(t *testing.T) {
	testenv.Medium(t)
	f := func(hangs bool) {
		withLogins(t, 3, func(_ context.Context, s *secured) {
			mended := time.Now().Add(time.Minute)
			s.beforeAuditCopy(2, func() error {
				if hangs {
					time.Sleep(time.Until(mended))
				}
				if time.Now().Before(mended) {
					return syscall.ENOSPC
				}
				return nil
			})
			if took := s.deniedReads(1, 20); took > 300*time.Millisecond || hangs && took < 250*time.Millisecond {
				t.Errorf("hangs %t: the requests took %v", hangs, took)
			}
			time.Sleep(40 * time.Second)
			s.wantAuditFinding("audit_copy_failing", true)
			time.Sleep(25 * time.Second)
			s.wantAuditFinding("audit_copy_failing", false)
		})
	}
	f(false)
	f(true)
}

func diskFull() error { return syscall.ENOSPC }

func TestAuditedAccessStopsWhileNoBrokerTakesACopy(t *testing.T) {
	testenv.Medium(t)
	testAuditedAccessStops(t, 3, "audit_copy_failing", func(s *secured, fault func() error) {
		s.beforeAuditCopy(2, fault)
		s.beforeAuditCopy(3, fault)
	})
}

// loseDisk replaces the disk of a node at once, and starts all that are down.
func (s *secured) loseDisk(node int) {
	s.Kill(node)
	s.Wipe(node)
	s.Restart()
	time.Sleep(time.Minute)
}

func (s *secured) wantWriteInTrail(offset wire.Offset) {
	s.t.Helper()
	writes := s.trail()["write orders"]
	if !slices.ContainsFunc(writes, func(r wire.AuditRecord) bool { return r.Covers(0, offset) }) {
		s.t.Errorf("offset %d is not in %+v", offset, writes)
	}
}

func TestAuditCopiesWithAClientThatNeverReads(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.auditedRequests()
		p := must(s.alice.NewProducer(client.ProducerOptions{}))
		defer p.Close()
		defer s.fetchWithoutReading(ctx, p)()
		began := time.Now()
		written := must(p.Produce(ctx, client.Record{Topic: "orders"}))
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the write took %v", took)
		}
		s.loseDisk(1)
		s.wantWriteInTrail(written.Offset)
	})
}

func thirdIsWitness(c *broker.Config, _ *broker.Env) { c.Witness = c.Node == 3 }

func TestAuditCopiesWithAWitness(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, run func(context.Context, *secured)) {
		t.Run(name, func(t *testing.T) {
			withLogins(t, 3, run, thirdIsWitness)
		})
	}
	f("its own events", func(_ context.Context, s *secured) {
		s.deniedReads(3, 5)
		s.loseDisk(3)
		s.wantDeniedReads(3, 5)
	})
	f("nobody waits for it", func(_ context.Context, s *secured) {
		s.beforeAuditCopy(3, slowSync)
		if took := s.deniedReads(1, 5); took > 100*time.Millisecond {
			t.Errorf("the requests took %v", took)
		}
	})
	f("it has the only copy", func(ctx context.Context, s *secured) {
		s.auditedRequests()
		s.beforeAuditCopy(2, diskFull)
		s.web(1, "alice").post("records?topic=orders", `{}`, 200)
		s.loseDisk(1)
		s.wantWriteInTrail(1)
	})
}

// wantAuditedReadsDuring reads orders at node 1 over one connection while change runs.
func (s *secured) wantAuditedReadsDuring(change func()) {
	conn, done := s.aliceConn(), make(chan struct{})
	go func() {
		defer close(done)
		change()
	}()
	from := []wire.FetchPartition{{Topic: s.orders, Epoch: -1, LastEpoch: -1, MaxBytes: 9999}}
	for {
		var resp wire.FetchResponse
		err := conn.Do(s.t.Context(), &wire.FetchRequest{Replica: -1, MaxBytes: 9999, Partitions: from}, &resp)
		if err != nil || resp.Partitions[0].Code != wire.CodeOK {
			s.t.Errorf("got %+v, %v", resp, err)
			<-done
		}
		select {
		case <-done:
			return
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func TestOrdinaryOperationRefusesNoAuditedAccess(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, nodes int, idle time.Duration, change func(*secured), options ...testcluster.Option) {
		t.Run(name, func(t *testing.T) {
			withLogins(t, nodes, func(_ context.Context, s *secured) {
				s.auditedRequests()
				if idle > 0 { // their logins would be events
					s.admin.Close()
					s.alice.Close()
					time.Sleep(idle)
				}
				s.wantAuditedReadsDuring(func() {
					change(s)
					time.Sleep(time.Second)
				})
			}, options...)
		})
	}
	restarts := func(s *secured) {
		for _, stop := range []func(int){s.Stop, s.Kill} {
			for _, n := range []int{2, 3} {
				stop(n)
				time.Sleep(5 * time.Second)
				s.Restart(n)
				time.Sleep(time.Second)
			}
		}
	}
	f("restarts", 3, 0, restarts)
	f("restarts with a witness", 3, 0, restarts, thirdIsWitness)
	f("idle connections were closed", 3, 11*time.Minute, func(*secured) {})
	f("a slow second broker joins", 1, 0, func(s *secured) { s.Join() }, func(c *broker.Config, env *broker.Env) {
		if c.Node == 2 {
			env.FS.(*vfs.MemFS).BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSync {
					time.Sleep(100 * time.Millisecond)
				}
				return nil
			})
		}
	})
}

func TestSlowFlushAtTheHoldersDelaysNoCopy(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 5, func(_ context.Context, s *secured) {
		s.withoutController()
		var flushes atomic.Int64
		beforeAuditSync(s.Disk(2), func() error {
			flushes.Add(1)
			time.Sleep(3 * time.Second)
			return nil
		})
		for range 20 {
			if took := s.deniedReads(1, 1); took > 100*time.Millisecond && flushes.Load() > 0 {
				t.Errorf("a request took %v", took)
			}
			time.Sleep(time.Second)
		}
		if flushes.Load() == 0 {
			t.Error("no batch was sent again")
		}
	})
}

// withoutController leaves the nodes 1 and 2 of five.
func (s *secured) withoutController() {
	s.Kill(3)
	s.Kill(4)
	s.Kill(5)
}

func TestLateAuditBatchesAreCopiedAgain(t *testing.T) {
	testenv.Medium(t)
	var clock wrongClock
	withLogins(t, 5, func(_ context.Context, s *secured) {
		s.withoutController()
		s.beforeAuditCopy(2, diskFull)
		for range 3 {
			s.deniedReads(1, 2)
			time.Sleep(70 * time.Second)
		}
		clock.set(-time.Hour)
		s.Disk(2).BeforeOp(func(op vfs.Op) error { // now only the older batches fail
			if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, ".node1.tmp") {
				return diskFull()
			}
			return nil
		})
		lacksOlder := func() bool {
			time.Sleep(10 * time.Second)
			return slices.ContainsFunc(must(s.admin.Health(s.t.Context())).Findings, func(f wire.Finding) bool {
				return f.Kind == "audit_copy_failing" && strings.Contains(f.Cause, "older")
			})
		}
		if !lacksOlder() {
			t.Error("no warning while the batches are missing")
		}
		s.Disk(2).BeforeOp(nil)
		if lacksOlder() {
			t.Error("the warning stays")
		}
		s.loseDisk(1)
		s.wantDeniedReads(1, 6)
	}, clock.option)
}

func TestAuditCopiesStaySmallInALongOutage(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 5, func(_ context.Context, s *secured) {
		s.withoutController()
		const minutes, perMinute = 6, 50
		for range minutes {
			s.deniedReads(1, perMinute)
			time.Sleep(time.Minute)
		}
		size := func(node int, ofNode1 func(name string) bool) (sum int64) {
			for _, e := range must(s.Disk(node).ReadDir("data")) {
				if strings.HasPrefix(e.Name, "audit-") && ofNode1(e.Name) {
					sum += sizeWithoutPadding(s.Disk(node), "data/"+e.Name)
				}
			}
			return sum
		}
		time.Sleep(10 * time.Second)
		own := size(1, func(name string) bool { return !strings.Contains(name, ".node") })
		if copies := size(2, func(name string) bool { return strings.Contains(name, ".node1") }); copies != own {
			t.Errorf("the spool has %d bytes, and its copies %d", own, copies)
		}
		s.loseDisk(1)
		s.wantDeniedReads(1, minutes*perMinute)
	})
}
