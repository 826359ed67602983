package audit

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// gatedRead records a read by a new connection, and returns its gate.
func gatedRead(trail *Trail) *transport.Gate {
	who := &admission.Caller{Principal: "ann", Gate: new(transport.Gate)}
	trail.Access(who, dataplane.Access{Op: wire.OpRead, Topic: "t"})
	return who.Gate
}

func onSpool(h *nodetest.Host, kind string, f func() error) {
	h.FS.BeforeOp(func(op vfs.Op) error {
		if op.Kind == kind && strings.Contains(op.Name, "audit-") {
			return f()
		}
		return nil
	})
}

func TestEventsDuringASyncShareTheNext(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Manual = false
	gates, syncs := []*transport.Gate{gatedRead(trail)}, 0
	onSpool(h, vfs.OpSync, func() error {
		syncs++
		for len(gates) < 100 {
			gates = append(gates, gatedRead(trail))
		}
		return nil
	})
	for round, want := range []int{1, 100} {
		trail.sync()
		open := slices.DeleteFunc(slices.Clone(gates), func(g *transport.Gate) bool { return g.Latch() != nil || g.Err() != nil })
		if len(open) != want || syncs != round+1 {
			t.Fatalf("%d gates are open after %d syncs, want %d", len(open), syncs, want)
		}
	}
}

func TestFailedSyncIsNotTrustedAgain(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	onSpool(h, vfs.OpSync, func() error { return syscall.EIO })
	h.Want(wire.CodeTimeout, gatedRead(trail).Err())
	h.FS.BeforeOp(nil)
	h.Want(wire.CodeTimeout, gatedRead(trail).Err()) // in the same file
	operator := &admission.Caller{Principal: "admin", Gate: new(transport.Gate)}
	trail.Login(operator, "PLAIN")
	h.Must(operator.Gate.Wait())
	wantFindings(t, trail, "audit_spool_failing")

	h.Advance(5 * flushInterval) // without any event
	wantFindings(t, trail)
	if trail.Behind() || len(spoolFiles(h)) > 0 {
		t.Fatalf("behind is %t, with the files %q", trail.Behind(), spoolFiles(h))
	}
	h.Must(gatedRead(trail).Wait())
}

func TestDiskRecoversDuringAnOutage(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Submit = noController
	h.Must(gatedRead(trail).Wait())
	h.Advance(2 * flushInterval)
	onSpool(h, vfs.OpSync, func() error { return syscall.EIO })
	h.Want(wire.CodeTimeout, gatedRead(trail).Wait())
	h.FS.BeforeOp(nil)
	h.Advance(3 * flushInterval)
	h.Must(gatedRead(trail).Wait())
}

func TestCloseEndsTheWaits(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Manual = false
	before := gatedRead(trail)
	trail.Close()
	h.Want(wire.CodeTimeout, before.Wait())
	h.Want(wire.CodeTimeout, gatedRead(trail).Wait())
}

func TestPowerLossDuringAWriteNamesTheWriter(t *testing.T) {
	f := func(failure error) {
		h := nodetest.New(t)
		trail := newTrail(h)
		_, end := trail.BeginWrite(ann, writeTo("ended"))
		end()
		trail.BeginWrite(ann, writeTo("open"))
		h.Advance(3 * flushInterval)
		var disks []*vfs.MemFS
		onSpool(h, vfs.OpWrite, func() error { return failure })
		h.FS.AfterOp(func(vfs.Op) { disks = append(disks, h.FS.Clone()) })
		h.Advance(2 * flushInterval)
		h.FS.AfterOp(nil)
		for _, disk := range disks {
			all := slices.DeleteFunc(restart(h, disk.Crash(vfs.CrashNone)), func(r wire.AuditRecord) bool { return r.Action != "write" })
			other := func(r wire.AuditRecord) bool {
				return r.Resource != "open" || r.Principal != "ann" || r.Outcome != "unknown"
			}
			if len(all) == 0 || slices.ContainsFunc(all, other) {
				t.Fatalf("with the error %v: records %+v", failure, all)
			}
		}
	}
	f(nil)
	f(syscall.ENOSPC)
}

func TestSteadyWriterWaitsOnceAndAnIdleOneCostsNothing(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Manual = false
	for n := range 10 {
		gate, end := trail.BeginWrite(ann, writeTo("t"))
		if waits := gate.Latch() != nil; waits != (n == 0) {
			t.Fatalf("write %d waits: %t", n, waits)
		}
		end()
		h.Advance(flushInterval / 2)
	}
	h.Advance(3 * flushInterval)
	if len(trail.recorder.notices) > 0 || len(spoolFiles(h)) > 0 || trail.recorder.flusher.scheduled {
		t.Fatalf("an idle trail has %d notices and the files %q", len(trail.recorder.notices), spoolFiles(h))
	}
}
