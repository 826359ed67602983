package ops

import (
	"errors"
	"reflect"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/wire"
)

// denyAll counts its denials.
type denyAll struct {
	admission.Guard
	denials int
}

func (*denyAll) Forbids(*admission.Caller, wire.Op, wire.ResourceType, string) bool { return true }

func (*denyAll) Allows(*admission.Caller, wire.Op, wire.ResourceType, string) bool { return false }

func (g *denyAll) Deny(*admission.Caller, wire.Op, wire.ResourceType, string) error {
	g.denials++
	return wire.CodeDenied
}

// The services are nil, so a handler that calls one before its check panics.
func TestEveryHandlerChecksItsRowFirst(t *testing.T) {
	exempt := map[string]string{
		"Serve": "the native row checks", "TrimAll": "the native row checks", "AskShard": "the native row checks",
		"Topics": "it filters", "DescribeTopics": "it filters", "ListGroups": "it filters", "LocalReplica": "it filters",
		"ReadTopic": "the data plane checks", "Confirm": "it returns nothing", "CheckLevel": "it returns nothing", "Reveal": "it returns nothing",
		"ReturnShares": "it takes what ServeShare returned", "EndShareSession": "it takes what ServeShare returned",
		"InitProducer": "it asks the policy for a topic to write to, which may stand in for its row",
	}
	s := &Services{
		Node: nodetest.New(t).Node, Security: &security.Service{Trail: new(audit.Trail)},
		Coordinators: &coordinators.Set{Groups: new(coordinators.Groups), Txns: new(coordinators.Txns)},
	}
	for method := range reflect.TypeFor[*Call]().Methods() {
		if exempt[method.Name] != "" {
			continue
		}
		t.Run(method.Name, func(t *testing.T) {
			guard := new(denyAll)
			c := s.Begin(t.Context(), &admission.Caller{Guard: guard}, &Operation{Needs: Rights{Cluster: describe}})
			args := []reflect.Value{reflect.ValueOf(&c)}
			for i := 1; i < method.Type.NumIn(); i++ {
				args = append(args, argumentOf(method.Type.In(i)))
			}
			call := method.Func.Call
			if method.Type.IsVariadic() {
				call = method.Func.CallSlice
			}
			results := call(args)
			last := results[len(results)-1].Interface()
			if lag, ok := last.(wire.PartitionLag); ok {
				last = lag.Code
			}
			if err, _ := last.(error); !errors.Is(err, wire.CodeDenied) || guard.denials != 1 {
				t.Errorf("got %v and %d audited denials, want DENIED and 1", last, guard.denials)
			}
		})
	}
}

func argumentOf(t reflect.Type) reflect.Value {
	switch {
	case t == reflect.TypeOf(cluster):
		return reflect.ValueOf(cluster)
	case t.Kind() == reflect.Pointer:
		return reflect.New(t.Elem())
	}
	return reflect.Zero(t)
}

func TestCallAllocatesOnlyForItsWait(t *testing.T) {
	ctx, s, member := t.Context(), new(Services), wire.GroupMember{Group: "g"}
	heartbeat := func(_ wire.GroupMember, done func(error)) { done(nil) }
	c := s.Begin(ctx, nil, Named("group.heartbeat"))
	want := testing.AllocsPerRun(100, func() { c.wait(func(done func(error)) { heartbeat(member, done) }) })
	got := testing.AllocsPerRun(100, func() {
		c = s.Begin(ctx, nil, Named("group.heartbeat"))
		c.do("group.heartbeat", groupID, member.Group, with(member, heartbeat))
	})
	if got > want {
		t.Errorf("got %v allocations, want %v", got, want)
	}
}

func TestWaitForVotersOutlastsTheRight(t *testing.T) {
	s, who := &Services{Node: nodetest.New(t).Node}, new(admission.Caller)
	c := s.Begin(t.Context(), who, new(Operation))
	c.confirmed = true
	list, err := c.Voters()
	if err != nil {
		t.Fatal(err)
	}
	guard := new(denyAll)
	who.Guard = guard
	if got := list(); len(got) != 1 || guard.denials != 0 {
		t.Errorf("got voters %v and %d audited denials, want one voter and none", got, guard.denials)
	}
}
