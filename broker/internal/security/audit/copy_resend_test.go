package audit

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc/transport"
)

func register(h *nodetest.Host, node wire.NodeID, pool string) {
	r := h.Coord.Image().Broker(1).Registration
	r.Pool, r.Rack = pool, fmt.Sprint(node)
	r.Node, r.Incarnation, r.Listeners, r.Dirs = node, h.NewID(), nil, []coord.BrokerDir{{ID: h.NewID()}}
	h.Must(h.Submit(coord.RegisterBroker{Registration: r}))
}

// A pair is two brokers without a controller.
type pair struct {
	*nodetest.Host
	origin, holder *Trail // a nil holder is down
	parts          int    // of resent files
}

func newPair(t *testing.T) *pair {
	p := &pair{Host: nodetest.New(t)}
	register(p.Host, 2, "")
	p.startOrigin()
	return p
}

func (p *pair) startOrigin() {
	p.origin = newTrail(p.Host)
	p.origin.Peers = p
	p.origin.Barrier = func(done func(error)) { done(wire.CodeTimeout) }
	p.origin.Submit = func(_ coord.Command, done func(coord.Result, error)) { done(coord.Result{}, wire.CodeTimeout) }
}

// startHolder gives it an empty disk.
func (p *pair) startHolder() {
	c := p.origin.Config
	c.Node, c.Incarnation, c.FS = 2, p.NewID(), vfs.NewMemFS(1)
	p.Must(c.FS.Mkdir(c.Dir))
	p.Must(c.FS.SyncDir("."))
	p.holder = New(c)
}

func (p *pair) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	if p.holder == nil {
		done(wire.CodeTimeout)
		return
	}
	switch req := req.(type) {
	case *peer.CopyAuditRequest:
		p.holder.StoreCopies(req, replyInto(resp.(*peer.CopyAuditResponse), done))
	case *peer.ResendAuditRequest:
		p.parts++
		p.holder.ReplaceCopy(req, replyInto(resp.(*peer.ResendAuditResponse), done))
	}
}

func replyInto[T any](resp *T, done func(error)) func(wire.Message, error) {
	return func(m wire.Message, err error) {
		if err == nil {
			*resp = *any(m).(*T)
		}
		done(err)
	}
}

// held returns the records in the holder's copies.
func (p *pair) held() (all []line) {
	for _, c := range p.holder.copies.copies {
		file, _, err := p.holder.readCopy(c.copyID)
		p.Must(err)
		all = append(all, p.holder.decode(c.copyID, file, false)...)
	}
	return all
}

func TestEachNewHolderGetsAllUncommittedEvents(t *testing.T) {
	p := newPair(t)
	const large = 2 * maxCopyRequestBytes / maxDetailBytes
	for _, events := range []int{large, 1} { // a sealed batch, and the open one
		for n := range events {
			p.origin.Observe(nil, wire.AuditRecord{Outcome: "ok", Resource: fmt.Sprint(n), Detail: strings.Repeat("x", maxDetailBytes)})
		}
		p.Advance(5 * time.Second)
	}
	if !p.origin.Behind() {
		t.Error("audited access goes on without a copy")
	}
	f := func(when string, wantParts int) {
		t.Helper()
		p.parts = 0
		p.startHolder()
		p.Advance(10 * time.Second)
		if got := len(p.held()); got != large+1 || p.parts != wantParts || p.origin.Behind() {
			t.Errorf("%s: it has %d of %d events after %d parts; refusing: %t", when, got, large+1, p.parts, p.origin.Behind())
		}
	}
	f("after its absence", 3)
	f("after a restart that no request has met", 3)
	p.Restart(p.FS.Clone())
	p.startOrigin()
	f("after a crash of the origin", 4)
}

func TestBatchKeepsItsWritersIfTheNextHasNoCopy(t *testing.T) {
	for _, up := range []bool{true, false} {
		p := newPair(t)
		p.startHolder()
		p.origin.recorder.flusher.nextFlush = p.Now().Mono + time.Second
		gate, _ := p.origin.BeginWrite(nil, writeTo("orders"))
		p.Settle()
		p.Must(gate.Wait())
		if !up {
			p.holder = nil
		}
		p.Advance(3 * time.Second)
		file, err := p.origin.fileToResend(p.origin.recorder.spool.queue[0])
		if err != nil || bytes.Contains(file, []byte(interruptedWrite)) == up {
			t.Errorf("holder up %t: the batch is %q, %v", up, file, err)
		}
	}
}

func TestCloseFailsWhatWaitsForACopy(t *testing.T) {
	p := newPair(t)
	p.startHolder()
	gate, _ := p.origin.BeginWrite(nil, writeTo("orders"))
	later := transport.NewLatch()
	p.origin.recorder.syncer.next.latch = later
	gate.Hold(later)
	var result error
	gate.Then(func(err error) { result = err })
	p.origin.Close()
	p.Want(wire.CodeTimeout, result)
}

func TestOnlyABetterFileReplacesACopy(t *testing.T) {
	h := nodetest.New(t)
	trail, id := newTrail(h), copyID{2, batchID{"s", 0}}
	b := batch{log: newEventLog(nil, trail.fileOf(id.batchID), id.batchID)}
	y := b.begin(wire.AuditRecord{Action: login})
	short := slices.Clone(b.log.frames)
	for range minFileBytes {
		b.add(y, event{count: 1})
	}
	long, lines := b.log.frames, encodeLines(b.log.seed, b.lines(false))
	f := func(offset int64, part []byte, code wire.Code, want []byte) {
		t.Helper()
		req := &peer.ResendAuditRequest{Origin: id.origin, Part: peer.AuditPart{Stream: id.stream, Offset: offset, Data: part}, Last: true}
		h.Want(code, h.Wait(func(done func(error)) { trail.ReplaceCopy(req, replyInto(new(peer.ResendAuditResponse), done)) }))
		if got, err := readFile(h.FS, trail.fileOfCopy(id)); !bytes.Equal(got, want) {
			t.Errorf("the copy has %d bytes, want %d: %v", len(got), len(want), err)
		}
	}
	f(0, short, wire.CodeOK, short)
	f(5, lines[5:], wire.CodeInvalidRequest, short)
	f(0, long, wire.CodeOK, long)
	f(0, short, wire.CodeOK, long)
	f(0, lines, wire.CodeOK, lines)
	if got := trail.copies.bytes.Load(); got != minFileBytes {
		t.Errorf("%d bytes stay charged", got)
	}
	for range 2 {
		_, err := trail.storeCopy(id, 0, long) // a part that was delayed
		h.Must(err)
		f(0, long, wire.CodeOK, lines)
		h.Restart(h.FS.Clone())
		trail = newTrail(h)
	}
}

func TestFullHolderGetsTheSmallerFiles(t *testing.T) {
	p := newPair(t)
	p.startHolder()
	p.origin.Observe(nil, wire.AuditRecord{Outcome: "ok"})
	p.Settle()
	p.holder.copies.reserve(p.holder.copies.copies[0].copyID, maxCopyBytes)
	p.origin.Observe(nil, wire.AuditRecord{Outcome: "ok"})
	p.Settle()
	refused := p.origin.Behind()
	p.Advance(5 * time.Second)
	if !refused || p.origin.Behind() {
		t.Errorf("refusing at first: %t, later: %t", refused, p.origin.Behind())
	}
}

func TestSingleBrokerNeedsCopiesOnceASecondHasTakenOne(t *testing.T) {
	p := &pair{Host: nodetest.New(t)}
	p.startOrigin()
	p.origin.Changed(p.Coord.Image())
	register(p.Host, 2, "")
	p.origin.Changed(p.Coord.Image())
	write := func(topic string) error {
		gate, _ := p.origin.BeginWrite(nil, writeTo(topic))
		return p.Wait(gate.Then)
	}
	p.Must(write("while it starts"))
	p.startHolder()
	p.Advance(time.Second)
	p.holder = nil
	p.Want(wire.CodeTimeout, write("after it has run"))
}

func TestCopiesOutlastAPowerLossAfterACleanStop(t *testing.T) {
	p := newPair(t)
	p.startHolder()
	p.origin.Observe(nil, wire.AuditRecord{Outcome: "ok"})
	p.Settle()
	p.holder.Close()
	p.holder.FS = p.holder.FS.(*vfs.MemFS).Crash(vfs.CrashNone)
	if got := p.held(); len(got) != 1 {
		t.Errorf("the holder has %d records", len(got))
	}
}
