package upstream

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A fakeBroker answers every request with err.
type fakeBroker struct {
	cluster      wire.UUID
	err          error
	asked, conns int
}

func (b *fakeBroker) Hello() wire.HelloResponse {
	return wire.HelloResponse{Cluster: b.cluster, Software: build.Software()}
}

func (b *fakeBroker) Close() { b.conns-- }
func (b *fakeBroker) GoBuf(_, _ wire.Message, done func(*mem.Buf, error)) {
	b.asked++
	done(nil, b.err)
}

func TestClientAsksOnlyItsOwnCluster(t *testing.T) {
	h, source := nodetest.New(t), wire.UUID{1}
	brokers := map[string]*fakeBroker{"a": {cluster: wire.UUID{2}}, "b": {cluster: source, err: wire.CodeBusy}, "c": {cluster: source}}
	s := host.New(host.Config{Work: h.Work, Dial: func(addr string, _ rpc.DialOptions, done func(peernet.Conn, error)) {
		brokers[addr].conns++
		done(brokers[addr], nil)
	}})
	c := NewClient(s, meta.Record{MirrorSpec: wire.MirrorSpec{Source: []string{"a", "b", "c"}}, SourceCluster: source})
	f := func(want error, wantAsked string) {
		t.Helper()
		err := h.Wait(func(done func(error)) {
			s.Coroutines.Go(func(co *task.Coro) error { return c.Ask(co, new(wire.MetadataRequest), new(wire.MetadataResponse)) }, done)
		})
		if asked := fmt.Sprint(brokers["a"].asked, brokers["b"].asked, brokers["c"].asked); !errors.Is(err, want) || asked != wantAsked {
			t.Fatalf("got %v after %s requests, want %v after %s", err, asked, want, wantAsked)
		}
	}
	f(nil, "0 1 1")
	f(nil, "0 1 2") // it stays with the one that responds
	brokers["c"].err = wire.CodeDenied
	f(wire.CodeDenied, "0 1 3") // no other would decide otherwise

	c.Close()
	f(net.ErrClosed, "0 1 3")
	for addr, b := range brokers {
		if b.conns != 0 {
			t.Errorf("%s has %d connections left", addr, b.conns)
		}
	}
}
