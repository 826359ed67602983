package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestAuditVerify(t *testing.T) {
	var line, hash [5]string
	for i := 1; i < len(line); i++ {
		r := wire.AuditRecord{Seq: int64(i), Principal: "alice", Prev: hash[i-1]}
		sealed, _ := r.Seal()
		line[i], hash[i] = string(sealed)+"\n", r.Hash
	}
	f := func(trail, flags, want string) {
		t.Helper()
		var out strings.Builder
		err := Audit(t.Context(), strings.Fields("verify --file - "+flags), strings.NewReader(trail), &out, io.Discard)
		if got := fmt.Sprint(&out, err); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(line[1]+line[2]+line[3], "--head "+hash[2], "ok: 3 records")
	f(line[1]+line[2], "--head "+hash[3], "truncated")
	f(line[1]+strings.Replace(line[2], "alice", "bob", 1), "", "edited")
	f(line[2]+line[1], "", "out of order")
	f(line[1]+line[3]+line[4], "", "missing")
	f(line[1]+line[3]+line[4], "--start 3", "ok: 2 records")
	f(line[3]+line[1]+line[4], "--start 3", "out of order")
	f(line[3]+line[4], "--start 3 --head "+hash[2], "ok: 2 records")
	f(line[3]+line[4], "--start 3 --head "+hash[1], "truncated")
	f(line[1], "--start 3", "no audit records")
}

// An auditedCluster has a trail, and may share its object store with others.
type auditedCluster struct {
	*testcluster.Cluster
	t      *testing.T
	c      *client.Client
	topics int
}

func startAudited(t *testing.T, store *vfs.MemFS, seed byte) *auditedCluster {
	var ids atomic.Int32
	a := &auditedCluster{t: t, Cluster: testcluster.Start(t, 1, func(c *broker.Config, env *broker.Env) {
		c.Audit, c.TierURL, env.TierFS = true, "file:///store", store
		env.NewID = func() wire.UUID { n := ids.Add(1); return wire.UUID{seed, byte(n), byte(n >> 8)} }
	})}
	var err error
	a.c, err = client.New(client.Options{Servers: a.Addrs(), Dialer: a.Net})
	a.must(err)
	t.Cleanup(func() { a.c.Close() })
	return a
}

func (a *auditedCluster) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

// record adds n records, and waits until their head is due in the store.
func (a *auditedCluster) record(n int) {
	for range n {
		a.topics++
		_, err := a.c.CreateTopic(a.t.Context(), client.TopicSpec{Name: fmt.Sprint("t", a.topics)})
		a.must(err)
	}
	time.Sleep(62 * time.Second)
}

func (a *auditedCluster) verify(start int64, want string) {
	a.t.Helper()
	check := auditCheck{AuditChain: wire.AuditChain{Seq: start - 1}}
	err := check.readCluster(a.t.Context(), a.c, true, a.t.Output())
	if got := fmt.Sprintf("%d heads, %v", check.headsChecked, err); !strings.Contains(got, want) {
		a.t.Errorf("from record %d: got %q, want %q", start, got, want)
	}
}

func TestAuditVerifyFindsACutEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAudited(t, vfs.NewMemFS(1), 1)
		a.record(2)
		cut := a.Backup() // of the disks, so the metadata forgets the later records too
		a.record(2)
		a.verify(1, "2 heads, <nil>")
		cut()
		a.verify(1, "cut off: it ends at record 2, but the object store has the hash of record 4")
		a.record(1)
		a.verify(1, "cut off")
		a.record(1) // the store now has two heads for record 4
		a.record(2)
		a.verify(1, "rewritten: the object store has another hash for record 4")
		a.verify(5, "1 heads, <nil>")
	})
}

func TestAuditVerifyRaisesNoFalseAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		a, other := startAudited(t, store, 1), startAudited(t, store, 2) // such as a mirror, or a restored cluster
		a.record(3)
		other.record(1)
		other.verify(1, "1 heads, <nil>")

		retention := []wire.Setting{{Key: "retention.age", Value: "100s"}}
		a.must(a.c.AlterTopic(t.Context(), "@audit", client.TopicChange{Set: retention}))
		time.Sleep(4 * time.Minute)
		a.verify(1, "0 heads, <nil>") // no record is left
		a.record(1)
		a.verify(5, "1 heads, <nil>")
	})
}

func TestAuditHeadFailureShowsInHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		a := startAudited(t, store, 1)
		var down atomic.Bool
		store.BeforeOp(func(vfs.Op) error {
			if down.Load() {
				return syscall.EIO
			}
			return nil
		})
		a.record(1)
		for _, failing := range []bool{true, false} {
			down.Store(failing)
			a.record(1)
			health, err := a.c.Health(t.Context())
			a.must(err)
			if got := fmt.Sprint(health.Findings); strings.Contains(got, "audit_head_failing") != failing {
				t.Errorf("store down %t: got the findings %s", failing, got)
			}
			if failing {
				a.verify(1, "--no-store")
			}
		}
		a.verify(1, "2 heads, <nil>")
	})
}

func TestAuditFollowOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAudited(t, vfs.NewMemFS(1), 1)
		a.record(2)
		ctx, cancel := context.WithCancel(t.Context())
		chain, ended := wire.AuditChain{Seq: 1}, make(chan error)
		go func() {
			ended <- a.c.Operator().ScanAudit(ctx, client.AuditOptions{Start: 2, Follow: true}, chain.Next)
		}()
		time.Sleep(time.Second)
		a.Stop(1)
		time.Sleep(90 * time.Second)
		a.Restart()
		a.record(2)
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) || chain.Seq != 4 {
			t.Errorf("got records up to %d and %v, want up to 4 and the cancellation", chain.Seq, err)
		}
	})
}

// A cancellingWriter ends a command once it has printed a line.
type cancellingWriter struct {
	strings.Builder
	cancel func()
}

func (w *cancellingWriter) Write(p []byte) (int, error) {
	w.cancel()
	return w.Builder.Write(p)
}

func TestAuditLs(t *testing.T) {
	s := newShell(t, inproc.Settings("audit=true"))
	has := func(line string, wants ...string) {
		t.Helper()
		out := s.run(line, "")
		if n := strings.Count(out, "\n"); n != len(wants) {
			t.Fatalf("%s prints %d lines, want %d:\n%s", line, n, len(wants), out)
		}
		for i, got := range strings.Split(out, "\n")[:len(wants)] {
			if !strings.Contains(got, wants[i]) {
				t.Errorf("%s: got %s, want %s", line, got, wants[i])
			}
		}
	}
	s.run("topic create orders -c audit=writes", "")
	s.run("produce orders", "a\n")
	has("audit ls --resource topic:orders --offset 0:0", "SEQ", "offsets 0:0")
	has("audit ls -o jsonl --resource topic:orders --offset 0:1")
	id := strings.Fields(s.run("produce orders --delay 1h", "b\n"))[0]
	s.run("delay cancel "+id, "")
	has("audit ls -o jsonl --action delay.cancel --tenant default", id)
	s.try("consume orders -g pay --until-end --exec 'exit 1'", strings.NewReader(""))
	s.run("dlq discard pay --yes", "")
	has("audit ls -o jsonl --action dlq", `"outcome":"requested"`, `"outcome":"ok"`)
	has("audit ls -o jsonl --action write --resource orders --start 3", "delayed records", `"origins":"orders"`)
	s.try("consume orders -g fix --until-end --exec 'exit 1'", strings.NewReader(""))
	s.run("dlq redrive fix --yes --filter offset=0 --exec 'echo corrected'", "")
	has("audit ls -o jsonl --action dlq.redrive", "to be edited", "; 1 edited")
	s.fails("audit ls --offset 7", "", exitUsage, "PARTITION:OFFSET")
	s.fails("audit ls --follow --until 1h", "", exitUsage, "exclude")

	ctx, cancel := context.WithCancel(t.Context())
	out := &cancellingWriter{cancel: cancel}
	err := Audit(ctx, strings.Fields("ls --follow --start 2"), nil, out, io.Discard)
	if !strings.HasPrefix(out.String(), "2  ") {
		t.Errorf("got %q and %v, want record 2 first", out, err)
	}
}
