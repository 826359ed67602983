package relay

import (
	"cmp"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// fakeNode is node 1 below feature level 7, and its network.
type fakeNode struct {
	got  []Request
	fail error
	resp wire.Message
}

func (*fakeNode) ID() wire.NodeID           { return 1 }
func (*fakeNode) Image() *coord.Image       { return new(coord.Image) }
func (*fakeNode) Hello() wire.HelloResponse { return wire.HelloResponse{} }
func (*fakeNode) Barrier(done func(error))  { done(nil) }

func (n *fakeNode) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	r, err := Parse(req.(*wire.ManageRequest).Body)
	if n.got = append(n.got, r); err != nil || n.fail != nil {
		done(cmp.Or(err, n.fail))
		return
	}
	r.Call(func(m wire.Message, err error) {
		*resp.(*wire.ManageResponse) = *m.(*wire.ManageResponse)
		done(err)
	}).Reply(n.resp)
}

func TestDialer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, who := &fakeNode{resp: &wire.InitProducerResponse{Producer: 7}}, &admission.Caller{Principal: "alice", Addr: "192.0.2.1:5"}
		f := func(to wire.NodeID, want error, sent int) {
			t.Helper()
			c, err := rpc.Dial(t.Context(), Relay{n, n}.Dialer(who), Addr(to), rpc.DialOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			var resp wire.InitProducerResponse
			err = c.Do(t.Context(), &wire.InitProducerRequest{}, &resp)
			if !errors.Is(err, want) || err == nil && resp.Producer != 7 || len(n.got) != sent || n.got[0].Identity != identityOf(who) {
				t.Fatalf("%+v, %v after %+v", resp, err, n.got)
			}
		}
		f(1, nil, 1)
		f(2, nil, 2)
		n.fail = wire.CodeTimeout
		f(1, wire.CodeTimeout, 3) // the doubt reaches the client
	})
}

// slowNode takes a second for each request.
type slowNode struct {
	fakeNode
	mu sync.Mutex
}

func (n *slowNode) Call(to wire.NodeID, ch peernet.Channel, req, resp wire.Message, done func(error)) {
	time.AfterFunc(time.Second, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.fakeNode.Call(to, ch, req, resp, done)
	})
}

func TestOnlyCancellationsOverlap(t *testing.T) {
	f := func(req wire.Message, count int, want time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			n := &slowNode{fakeNode: fakeNode{resp: req.API().NewResponse()}}
			c, err := rpc.Dial(t.Context(), Relay{n, n}.Dialer(new(admission.Caller)), Addr(1), rpc.DialOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			start := time.Now()
			err = task.Limited(count, count, func(int) error { return c.Do(t.Context(), req, req.API().NewResponse()) })
			if took := time.Since(start); err != nil || took != want {
				t.Errorf("%d of %v took %v, want %v: %v", count, req.API(), took, want, err)
			}
		})
	}
	f(&wire.CancelDelayRequest{}, maxCancellations, time.Second)
	f(&wire.CancelDelayRequest{}, maxCancellations+1, 2*time.Second)
	f(&wire.ProduceRequest{Acks: wire.AcksAll}, 3, 3*time.Second)
}

func TestChangesOfProduce(t *testing.T) {
	f := func(want int64, fail error, codes ...wire.Code) {
		t.Helper()
		resp := new(wire.ProduceResponse)
		for _, code := range codes {
			resp.Results = append(resp.Results, wire.ProduceResult{Code: code})
		}
		n := &fakeNode{fail: fail, resp: resp}
		d := Relay{n, n}.Dialer(new(admission.Caller))
		if d.respond(t.Context(), 1, Request{API: wire.APIProduce}); d.Changes() != want {
			t.Errorf("%v, %v: %d changes, want %d", fail, codes, d.Changes(), want)
		}
	}
	f(0, wire.CodeNotLeader)
	f(0, nil, wire.CodeConflict, wire.CodeQuota)
	f(1, nil, wire.CodeQuota, wire.CodeOK)
	f(1, nil, wire.CodeNotEnoughReplicasAfterAppend)
	f(1, wire.CodeTimeout)
}

func TestParseRefusesDamage(t *testing.T) {
	body := Request{Identity{"a", "b"}, wire.APIProduce, 0, []byte("body")}.Message().Body
	bad := []string{body + "x", Request{API: 9999}.Message().Body, Request{API: wire.APIProduce, Version: 99}.Message().Body}
	for n := range len(body) {
		bad = append(bad, body[:n])
	}
	for _, b := range bad {
		if r, err := Parse(b); err == nil {
			t.Errorf("%q parses as %+v", b, r)
		}
	}
}

// A broker of the release before level 7 refuses a version that it does not know.
func TestVersionsBelowLevel7(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, who := &fakeNode{resp: new(wire.DescribeTopicsResponse)}, new(admission.Caller)
		c, err := rpc.Dial(t.Context(), Relay{n, n}.Dialer(who), Addr(1), rpc.DialOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		req, resp := new(wire.DescribeTopicsRequest), new(wire.DescribeTopicsResponse)
		if err := errors.Join(c.Do(t.Context(), req, resp), Relay{n, n}.Call(t.Context(), who, 1, req, resp)); err != nil {
			t.Fatal(err)
		}
		for _, got := range n.got {
			if got.Version != 3 {
				t.Errorf("got version %d, want 3", got.Version)
			}
		}
	})
}

func TestNoVersionIsRelayedThatTheReleaseLacks(t *testing.T) {
	const released = "-031310103000103000000000010042000003000011211000001220111000120000002100000" // the newest version of each API in 0.7.0, by number
	for api, newest := range released {
		api := wire.API(api)
		if newest == '-' || api.IsPeer() {
			continue
		}
		if got, want := (Relay{Node: new(fakeNode)}).version(api, 1), wire.Version(newest-'0'); got != want {
			t.Errorf("%v is relayed in version %d, want %d", api, got, want)
		}
	}
}
