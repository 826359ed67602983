package native

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

func (r rig) metadata(req wire.MetadataRequest) (resp wire.MetadataResponse) {
	r.Must(r.Call(r.s.ServeCall, &req, &resp))
	return resp
}

func TestKnownTopicIsNotWalkedForEachRequest(t *testing.T) {
	r := newRig(t, admission.Config{})
	r.Must(r.Submit(coord.CreateTopic{Name: "wide", Partitions: minCachedPartitions}))
	r.Settle()
	looks, offline := 0, int32(-1)
	r.s.Data.Partition = func(id wire.PartitionID) (*repl.Partition, error) {
		looks++
		if id.Partition == offline {
			return nil, wire.CodeOffline
		}
		return r.Node.Leader(id)
	}
	req := wire.MetadataRequest{Topics: []string{"wide"}, Known: []uint64{1}, NoReplicas: true}
	f := func(when string, want int) {
		t.Helper()
		got := r.metadata(req).Topics[0]
		if len(got.Partitions) != want || len(got.Replicas) > 0 {
			t.Fatalf("%s: %d partitions and %d replica sets, want %d and none", when, len(got.Partitions), len(got.Replicas), want)
		}
		req.Known[0] = got.Digest
	}

	f("at first", minCachedPartitions)
	r.Create("unrelated")
	looks = 0
	for range 100 {
		f("unchanged", 0)
	}
	if looks > minCachedPartitions {
		t.Errorf("100 requests have looked at %d replicas", looks)
	}
	offline = 7
	r.Advance(localCheckInterval)
	f("after a replica failed", minCachedPartitions)
	offline = -1
	f("as soon as it is back", minCachedPartitions)
	r.Must(r.Submit(coord.AddPartitions{ID: r.Node.Image().Topic("wide").ID, Total: minCachedPartitions + 1}))
	f("after a growth", minCachedPartitions+1)
	r.s.digests.get(r.Node.Image().Topic("t"), r.Now().Mono+digestLifetime)
	if len(r.s.digests.topics) > 0 {
		t.Error("an unused digest is kept")
	}
}

func TestCachedDigestFollowsOtherLeaders(t *testing.T) {
	partitions := []wire.PartitionMeta{{Leader: 2}, {Partition: 1, Leader: 2}, {Partition: 2, Leader: 3}}
	d, codes := newCachedDigest(nil, 9, partitions, 1, 0), map[int32]wire.Code{}
	code := func(n int32) wire.Code { return codes[n] }
	if !d.holds(9, code, 0) || d.holds(8, code, 0) || len(d.remote) != 2 {
		t.Errorf("want only digest 9 to hold, by two partitions; got %v", d.remote)
	}
	codes[2] = wire.CodeNotLeader
	if d.holds(9, code, 0) {
		t.Error("the digest outlasts a leader's address")
	}
}

// A hidingGuard allows all names but one.
type hidingGuard struct {
	hidden    string
	decisions int
}

func (g *hidingGuard) Allows(_ *admission.Caller, _ wire.Op, t wire.ResourceType, name string) bool {
	g.decisions++
	return t == wire.ResourceTopic && name != g.hidden
}

func (*hidingGuard) Forbids(*admission.Caller, wire.Op, wire.ResourceType, string) bool { return false }

func (*hidingGuard) Deny(*admission.Caller, wire.Op, wire.ResourceType, string) error {
	return wire.CodeDenied
}

func TestKnownListingIsNotBuiltAgain(t *testing.T) {
	r, guard := newRig(t, admission.Config{}), new(hidingGuard)
	who := &admission.Caller{Guard: guard}
	r.s.socketless.caller.Store(who)
	req := wire.MetadataRequest{All: true, NamesOnly: true, Containing: "order"}
	f := func(when string, wantNames int, wantBuilt bool) {
		t.Helper()
		guard.decisions = 0
		got := r.metadata(req)
		if len(got.Topics) != wantNames || guard.decisions > 0 != wantBuilt {
			t.Fatalf("%s: %v after %d decisions, want %d names", when, got.Topics, guard.decisions, wantNames)
		}
		req.Known = []uint64{got.Digest}
	}

	r.Create("orders")
	f("at first", 1, true)
	r.Must(r.Submit(coord.Put{Ops: []coord.Op{{Table: "uploads", Key: "k"}}}))
	r.s.Security.Update(r.Node.Image())
	f("after an upload", 0, false)
	r.Create("unrelated")
	f("after another topic", 0, true)
	id := r.Create("old-orders").ID().Topic
	f("after a matching one", 2, true)

	guard.hidden = "orders"
	who.SetRoles("", []string{"guest"})
	f("with other roles", 1, true)
	guard.hidden = ""
	rule := wire.ACL{Principal: "ann", Host: "*", Op: wire.OpRead, Type: wire.ResourceTopic, Name: "orders"}
	r.Must(r.Submit(coord.Put{Ops: []coord.Op{{Table: acl.Table, Key: acl.Key(rule)}}}))
	r.s.Security.Update(r.Node.Image())
	f("with other rules", 2, true)
	r.Must(r.Submit(coord.DeleteTopic{ID: id}))
	f("after a deletion", 1, true)
}
