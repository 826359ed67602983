package native

import (
	"bytes"
	"testing"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A rig is a server with a data plane and security, but no other services.
type rig struct {
	*nodetest.Host
	s *Server
	p *repl.Partition // of the topic "t"
}

func newRig(t *testing.T, limits admission.Config) rig {
	h := nodetest.New(t)
	data := h.NewPlane(limits)
	trail := audit.New(audit.Config{Enabled: true, Work: h.Work, Image: h.Node.Image, Submit: h.Coord.Submit, Now: h.Now, NewID: h.NewID})
	guard := &security.Service{Trail: trail}
	guard.Update(h.Node.Image())
	services := &ops.Services{Node: h.Node, Data: data, Security: guard, Coordinators: &coordinators.Set{Groups: new(coordinators.Groups)}}
	c := Config{Services: services, Admission: data.Admission}
	return rig{h, NewServer(c, new(rpc.Server)), h.Create("t")}
}

func (r rig) call(req wire.Message) error {
	return r.Call(r.s.ServeCall, req, peer.NewResponse(req.API()))
}

func (r rig) fetchRequest() *wire.FetchRequest {
	at := wire.FetchPartition{Topic: r.p.ID().Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
	return &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at}}
}

func TestMalformedRequestReachesNoService(t *testing.T) {
	r := newRig(t, admission.Config{})
	peers := r.s.PeerHandlers()
	delete(peers, wire.APIReadAudit) // it ignores its body
	clients := node.Handlers{}
	for api := range r.s.routes {
		clients[api] = r.s.ServeCall
	}
	for _, handlers := range []node.Handlers{clients, peers} {
		for api, serve := range handlers {
			err := r.Wait(func(done func(error)) {
				serve(rpc.NewCall(api, 0, []byte{0xff}, func(frame []byte, _ []wire.FileRange) { done(rpc.DecodeResponse(frame, peer.NewResponse(api), 0)) }))
			})
			if err == nil {
				t.Errorf("%v accepts a malformed body", api)
			}
		}
	}
}

func TestClientsCannotActAsBrokers(t *testing.T) {
	r := newRig(t, admission.Config{})
	req := r.fetchRequest()
	req.Replica = 2
	r.Want(wire.CodeUnsupported, r.call(req))
	r.Want(wire.CodeUnsupported, r.call(&peer.WriteMarkersRequest{}))
}

func TestFetchHasTheRightsOfItsListener(t *testing.T) {
	r := newRig(t, admission.Config{})
	r.Must(r.call(&wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{r.Batch(r.p.ID(), "k=payload")}}))
	f := func(serve func(*rpc.Call), want wire.Code) {
		t.Helper()
		var resp wire.FetchResponse
		r.Must(r.Call(serve, r.fetchRequest(), &resp))
		if got := resp.Partitions[0]; got.Code != want || bytes.Contains(got.Data, []byte("payload")) != (want == wire.CodeOK) {
			t.Fatalf("result %+v", got)
		}
	}

	f(r.s.ServeCall, wire.CodeOK)
	r.s.socketless.caller.Store(&admission.Caller{Principal: "ann", Guard: r.s.Security})
	f(r.s.PeerHandlers()[wire.APIFetch], wire.CodeOK)
	f(r.s.ServeCall, wire.CodeDenied) // on pooled state that the peer's request has used
}

func TestDeniedRequestsUseUpTheQuota(t *testing.T) {
	r := newRig(t, admission.Config{Defaults: admission.Defaults{Connection: admission.Rates{Requests: 1}}})
	who := r.s.Admission.NewCaller(admission.DefaultTenant, "", false)
	who.Guard = r.s.Security
	r.s.socketless.caller.Store(who)
	r.Want(wire.CodeDenied, r.call(&wire.RecoveryRequest{}))
	r.call(&wire.RecoveryRequest{}) // on credit
	r.Want(wire.CodeQuota, r.call(&wire.RecoveryRequest{}))
}

func TestChangeWaitsForItsAuditRecord(t *testing.T) {
	r := newRig(t, admission.Config{})
	r.Append(r.p, "k=v")
	f := func(recording error, wantStart wire.Offset) {
		t.Helper()
		r.s.Security.Trail.Submit = func(_ coord.Command, done func(coord.Result, error)) { done(coord.Result{}, recording) }
		r.Want(wire.CodeOf(recording), r.call(&wire.TrimRequest{Topic: r.p.ID().Topic, Before: 1}))
		if got := r.p.View().Start; got != wantStart {
			t.Fatalf("the log starts at %d", got)
		}
	}

	f(wire.CodeTimeout, 0)
	f(nil, 1)
}

func TestMetadataNamesTheListenerThatTheClientUsed(t *testing.T) {
	r := newRig(t, admission.Config{})
	r.Node.Advertise(coord.ListenerClient, "node1:1")
	r.Node.Advertise(coord.TenantListener("shop"), "node1:2")
	for tenant, want := range map[string]string{"": "node1:1", "shop": "node1:2"} {
		var resp wire.MetadataResponse
		r.s.socketless.tenant = tenant
		r.Must(r.Call(r.s.ServeCall, &wire.MetadataRequest{Topics: []string{"t", "u"}}, &resp))
		if resp.Nodes[0].Addr != want || resp.Topics[0].Partitions[0].Leader != 1 || resp.Topics[1].Code != wire.CodeUnknownTopic {
			t.Errorf("tenant %q: %+v", tenant, resp)
		}
	}
}

func TestWaitingTopicChangeHoldsNoBuffer(t *testing.T) {
	r := newRig(t, admission.Config{})
	r.s.Topics = &admin.Topics{Node: r.Node, Admission: r.s.Admission, Security: r.s.Security}
	var resume func(error)
	r.s.Security.Image, r.s.Security.Barrier = r.Node.Image, func(done func(error)) { resume = done }
	create, remove := &wire.CreateTopicRequest{Name: "u", Partitions: 1}, &wire.DeleteTopicRequest{ID: r.p.ID().Topic}
	for _, req := range []wire.Message{create, remove} {
		c := rpc.NewCall(req.API(), 0, req.AppendTo(nil, 0), func([]byte, []wire.FileRange) {})
		body := c.Body().Retain()
		r.s.ServeCall(c)
		if body.Shared() {
			t.Errorf("%v holds its body while it waits for the controller", req.API())
		}
		resume(wire.CodeTimeout)
		body.Release()
	}
}

func TestConnectionRequestsAreRefusedElsewhere(t *testing.T) {
	r := newRig(t, admission.Config{})
	for api := range connectionHandlers {
		r.Want(wire.CodeUnsupported, r.Wait(func(done func(error)) {
			r.s.Services.Serve(nil, peer.NewRequest(api), func(_ wire.Message, err error) { done(err) })
		}))
	}
}
