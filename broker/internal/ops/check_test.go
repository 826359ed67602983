package ops

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// grants is a guard that allows the permissions it lists.
type grants security.Permissions

func (g grants) Allows(_ *admission.Caller, op wire.Op, t wire.ResourceType, name string) bool {
	return slices.Contains(g, may(op, t, name))
}

func (grants) Deny(*admission.Caller, wire.Op, wire.ResourceType, string) error {
	return wire.CodeDenied
}

func may(op wire.Op, t wire.ResourceType, name string) security.Permission {
	return security.Permission{Op: op, Type: t, Name: name}
}

var administer, configure = may(alter, cluster, ""), may(alterConfigs, cluster, "")

// checked applies the rule of a request that has a row.
func checked(who *admission.Caller, image *coord.Image, req wire.Message) *check {
	op, _ := ForRequest(req)
	return op.apply(op.check, who, image, req)
}

func needs(image *coord.Image, principal string, cmd coord.Command) security.Permissions {
	all, _ := Commands{}.Judge(image, principal, cmd)
	return all
}

func user(all ...security.Permission) *admission.Caller {
	return &admission.Caller{Principal: "ann", Guard: grants(all)}
}

func onT(op wire.Op) security.Permission { return may(op, topic, "t") }
func onG(op wire.Op) security.Permission { return may(op, groupID, "g") }

func call(req wire.Message) *rpc.Call { return rpc.NewCall(req.API(), 0, req.AppendTo(nil, 0), nil) }

// withTopic returns metadata with the topic "t", and its partition.
func withTopic(t *testing.T) (*coord.Image, wire.PartitionID) {
	h := nodetest.New(t)
	id := h.Create("t", "priority=low").ID()
	return h.Coord.Image(), id
}

func TestRequestNeedsEveryPermission(t *testing.T) {
	image, id := withTopic(t)
	f := func(req wire.Message, audited string, needs ...security.Permission) {
		t.Helper()
		v := checked(user(needs...), image, req)
		if v.authorize() != nil || cmp.Or(v.record, new(wire.AuditRecord)).Action != audited {
			t.Errorf("%v: error %v, intent %+v", req.API(), v.authorize(), v.record)
		}
		for i, p := range needs {
			if checked(user(slices.Concat(needs[:i], needs[i+1:])...), image, req).authorize() != wire.CodeDenied {
				t.Errorf("%v is allowed without %v", req.API(), p)
			}
		}
	}
	member, offsets := wire.GroupMember{Group: "g", Member: "m"}, []wire.GroupOffset{{ID: id}}
	producer, transact := wire.TxnProducer{TxnID: "x"}, may(wire.OpWrite, txnID, "x")

	f(&wire.CreateTopicRequest{Name: "t"}, "", onT(wire.OpCreate))
	f(&wire.AlterTopicRequest{Name: "t", Action: wire.TopicConfigure}, "", onT(wire.OpAlterConfigs))
	f(&wire.AlterTopicRequest{Name: "t", Action: wire.TopicSetDefaults}, "", configure)
	f(&wire.SetClientQuotasRequest{}, "", configure)
	f(&wire.AlterTopicRequest{Name: "t", Action: wire.TopicPurge}, "", onT(wire.OpDelete))
	f(&wire.TrimRequest{Topic: id.Topic}, "topic.trim", onT(wire.OpDelete))
	f(&wire.CompactRequest{ID: id, Target: -1}, "topic.compact", onT(wire.OpAlter))
	f(&wire.CompactRequest{ID: id, Target: 7}, "", onT(wire.OpAlter)) // a poll
	f(&wire.PurgeRequest{ID: id, Before: -1}, "topic.purge-trimmed", onT(wire.OpDelete))
	f(&wire.OffsetCommitRequest{GroupMember: member, Offsets: offsets}, "", onG(wire.OpRead), onT(wire.OpRead))
	f(&wire.OffsetCommitRequest{Group: "g", Offsets: offsets}, "group.seek", onG(wire.OpRead), onT(wire.OpRead))
	f(&wire.DeleteGroupRequest{Group: "g"}, "group.delete", onG(wire.OpDelete))
	f(&wire.PrepareHandlerRequest{Group: "g", Topic: "t"}, "", onG(wire.OpRead), onT(wire.OpRead))
	f(&wire.TxnOffsetCommitRequest{Producer: producer, Member: member, Offsets: offsets}, "", transact, onG(wire.OpRead), onT(wire.OpRead))
	f(&wire.AbortTxnRequest{Producer: producer}, "txn.abort", transact)
	f(&wire.ExportDelaysRequest{Target: id}, "", onT(wire.OpRead), onT(wire.OpAlterConfigs))
	f(&wire.SkipDamageRequest{}, "partition.skip-damage", administer)
	f(&wire.ReadAuditRequest{}, "", may(wire.OpRead, cluster, ""))
	f(&wire.CheckACLRequest{Principal: "ann"}, "")
	f(&wire.CheckACLRequest{Principal: "bob"}, "", may(wire.OpDescribe, cluster, ""))
}

func TestUnknownTopicIsNotWavedThrough(t *testing.T) {
	image, id := withTopic(t)
	if v := checked(user(), image, &wire.TrimRequest{Topic: id.Topic + 1}); !v.unknownTopic || v.gone == nil {
		t.Fatalf("verdict %+v", v)
	}
}

func TestWhatHasNoRuleIsDenied(t *testing.T) {
	who := user(administer, may(describe, cluster, ""))
	f := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, wire.CodeDenied) {
			t.Errorf("%s: got %v, want DENIED", what, err)
		}
	}
	for _, req := range []wire.Message{
		&peer.ChangesRequest{}, &peer.ChangesRequest{Relay: true}, &peer.FlushTxnRequest{},
		&peer.IntroduceRequest{}, &wire.ManageRequest{Action: "new"}, &wire.ManageRequest{Action: manageapi.Overview},
		backupapi.Request{Action: "new"}.Message(), &wire.AlterMirrorRequest{Action: 99},
		&wire.AlterTopicRequest{Action: 99}, &wire.AlterClusterRequest{Action: 99}, &wire.AlterUserRequest{Action: 99},
	} {
		var got error
		new(Services).Serve(who, req, func(_ wire.Message, err error) { got = err })
		f(fmt.Sprintf("%#v", req), got)
	}
	_, err := ForRoute(who, "/api/new")
	f("a route", err)
	f("a command", needs(nil, "ann", coord.StopBroker{}).Check(who))
	f("a kind of resource", Rights{Topic: read}.Authorize(who, cluster, ""))
}

func TestMetadataHidesTopics(t *testing.T) {
	f := func(req *wire.MetadataRequest, want ...wire.TopicMeta) {
		t.Helper()
		resp := &wire.MetadataResponse{Topics: []wire.TopicMeta{{Name: "t", ID: 7}, {Name: "u", ID: 8}}}
		checked(user(onT(wire.OpDescribe)), nil, req).filter(resp)
		if fmt.Sprint(resp.Topics) != fmt.Sprint(want) {
			t.Errorf("topics %v, want %v", resp.Topics, want)
		}
	}

	f(&wire.MetadataRequest{All: true}, wire.TopicMeta{Name: "t", ID: 7})
	f(&wire.MetadataRequest{Topics: []string{"t", "u"}}, wire.TopicMeta{Name: "t", ID: 7}, wire.TopicMeta{Name: "u", Code: wire.CodeDenied})
}

func TestFilterLeavesSharedSlicesAlone(t *testing.T) {
	shared := []wire.GroupSummary{{Name: "hidden"}, {Name: "g"}}
	resp := &wire.ListGroupsResponse{Groups: shared}
	checked(user(onG(wire.OpDescribe)), nil, &wire.ListGroupsRequest{}).filter(resp)
	if len(resp.Groups) != 1 || resp.Groups[0].Name != "g" || shared[0].Name != "hidden" {
		t.Fatalf("response %v from %v", resp.Groups, shared)
	}
}

func TestNeeds(t *testing.T) {
	image, id := withTopic(t)
	f := func(cmd coord.Command, want ...security.Permission) {
		t.Helper()
		if got := needs(image, "ann", cmd); !slices.Equal(got, want) {
			t.Errorf("%+v needs %v, want %v", cmd, got, want)
		}
	}
	set, configure := nodetest.Settings, onT(wire.OpAlterConfigs)

	writeU := may(wire.OpWrite, topic, "u")
	f(coord.CreateTopic{Name: "t", Settings: set("delay.target=u")}, onT(wire.OpCreate), writeU)
	f(coord.AlterTopic{ID: id.Topic, Set: set("delay.target=u")}, configure, writeU, onT(wire.OpRead), onT(wire.OpDelete))
	f(coord.AlterTopic{ID: id.Topic, Set: set("delay.target=none")}, configure)
	f(coord.CreateTopic{Name: "t", Settings: set("owner=user:ann")}, onT(wire.OpCreate))
	f(coord.CreateTopic{Name: "t", Settings: set("owner=user:bob")}, onT(wire.OpCreate), administer)
	f(coord.AlterTopic{ID: id.Topic, Set: set("flush=async", "priority=low")}, configure) // unchanged
	f(coord.AlterTopic{ID: id.Topic, Unset: []string{"priority"}}, configure, administer)
	f(coord.AlterTopic{ID: id.Topic, Replication: 3}, configure, onT(wire.OpAlter))
	dropPriority := administer
	dropPriority.Why = "which it needs to delete a topic with the setting priority"
	f(coord.DeleteTopic{ID: id.Topic}, toDelete(wire.OpDelete, "t"), toDelete(wire.OpDescribe, "t"), dropPriority)
	f(coord.DrainBroker{}, administer)
	f(coord.Put{}, may(alterConfigs, cluster, ""))
}

func TestDescribeOmitsValues(t *testing.T) {
	if _, r := (Commands{}).Judge(nil, "ann", coord.Put{Ops: []coord.Op{{Table: "users", Key: "ann", Value: []byte("secret")}}}); r.Detail != `set users "ann"` {
		t.Fatal(r.Detail)
	}
}

func TestPeerSpeaksOnlyForItself(t *testing.T) {
	for node, want := range map[wire.NodeID]wire.Code{2: wire.CodeOK, 3: wire.CodeDenied} {
		if err := AuthorizePeer(node, call(&peer.ReplicaFetchRequest{Replica: 2})); wire.CodeOf(err) != want {
			t.Errorf("node %d: %v", node, err)
		}
	}
	for _, cmd := range []coord.Command{
		coord.StopBroker{Node: 2}, coord.SetFailedDirs{Node: 2}, coord.LeaveISR{Node: 2},
		coord.AlterISR{Node: 2}, coord.ReportLogEnds{Node: 2}, coord.EndDirMove{Node: 2}, coord.ConfirmDeleted{Node: 2},
		coord.OfferLogs{Node: 2}, coord.DisputeLeaders{Node: 2},
	} {
		if got := commandSender(coord.As{Command: cmd}); got != 2 {
			t.Errorf("%T comes from node %d", cmd, got)
		}
	}
}

func TestTopicForUndeliverableRecordsBelongsToItsDelayTopic(t *testing.T) {
	h := nodetest.New(t)
	h.Create("u")
	h.Create("t", "delay.target=u")
	for name, want := range map[string]security.Permissions{"t.invalid": {onT(wire.OpAlterConfigs)}, "u.invalid": nil, "t": nil} {
		if got := needs(h.Coord.Image(), "ann", coord.CreateTopic{Name: name})[1:]; !slices.Equal(got, want) {
			t.Errorf("creating %s also needs %v, want %v", name, got, want)
		}
	}
}

// The test of all listeners runs on one broker, which cannot carry these commands out.
func TestRecordsOfClusterChanges(t *testing.T) {
	image, id := withTopic(t)
	f := func(cmd coord.Command, want string) {
		t.Helper()
		all, r := Commands{}.Judge(image, "ann", cmd)
		got := fmt.Sprintf("%s|%s|%s|%s", r.Action, r.ResourceType, r.Resource, r.Detail)
		if got != want || !slices.Equal(all, security.Permissions{administer}) {
			t.Errorf("%T: got %q and the rights %v, want %q and %v", cmd, got, all, want, administer)
		}
	}
	f(coord.RestoreTopic{}, "topic.restore|topic||partitions=0")
	f(coord.RaiseLevel{Level: 3}, "cluster.upgrade|cluster||level 3")
	f(coord.SetVoters{Nodes: []wire.NodeID{1, 2}}, "cluster.voters|cluster||nodes [1 2]")
	f(coord.DrainBroker{Node: 2}, "node.drain|node|2|drained=true")
	f(coord.DecommissionBroker{Node: 2}, "node.decommission|node|2|")
	f(coord.TransferLeader{ID: id, To: 2}, "partition.transfer-leader|topic|t|partition 0 to node 2")
	f(coord.ElectUnclean{ID: id}, "partition.recover|topic|t|unclean election in partition 0")
	f(coord.Reassign{Moves: []coord.Move{{ID: id}}}, "partition.move|cluster||1 moves: t/0 cancelled")
}

func (grants) Forbids(*admission.Caller, wire.Op, wire.ResourceType, string) bool { return false }
