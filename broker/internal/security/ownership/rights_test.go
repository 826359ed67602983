package ownership

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

func TestDerivedRights(t *testing.T) {
	const topic, group, txnID = wire.ResourceTopic, wire.ResourceGroup, wire.ResourceTxnID
	x := new(Index)
	for _, o := range []*owner{
		{"pay", []string{"orders"}, true},
		{"pay.eu", []string{"orders"}, true},
		{"pay.abcdefghijklmnop", nil, false},
		{"my-mixed", []string{"orders", "salaries"}, true},
		{"my-mirrored", []string{"orders"}, true},
		{"my-old", []string{"orders"}, false},
		{"my-denied", []string{"orders"}, true},
		{"my-chained", []string{"_dlq.pay"}, true},
		{"my-cycle", []string{"_dlq.my-cycle"}, true},
	} {
		x.setOwner(wire.DeadLetterTopic(o.group), o)
	}
	x.direct.set("_dlq.pay", setOf([]string{"orders", "from-a-header", unknownOrigin}))
	x.direct.set("_dlq.my-mirrored", setOf([]string{"orders", "salaries", RemoteSource("_dlq.my-mirrored", "salaries")}))
	policy := acl.NewPolicy([]wire.ACL{
		{Principal: "alice", Host: "*", Op: wire.OpRead, Type: topic, Name: "orders"},
		{Principal: "alice", Host: "*", Op: wire.OpRead, Type: group, Name: "pay"},
		{Principal: "alice", Host: "*", Op: wire.OpRead, Type: group, Name: "my-", Prefixed: true},
		{Principal: "alice", Host: "*", Op: wire.OpAll, Type: topic, Name: "_dlq.my-denied", Deny: true},
	})
	f := func(kind wire.ResourceType, name, want string) {
		t.Helper()
		ops := slices.DeleteFunc([]wire.Op{wire.OpDescribe, wire.OpRead, wire.OpWrite, wire.OpDelete, wire.OpCreate, wire.OpAlter, wire.OpAlterConfigs}, func(op wire.Op) bool {
			return !x.Decide(policy, acl.Request{Principal: "alice", Op: op, Type: kind, Name: name}).Allowed()
		})
		if fmt.Sprint(ops) != want {
			t.Errorf("%v %s: %v, want %s", kind, name, ops, want)
		}
	}
	const all, none = "[describe read write delete]", "[]"

	f(topic, "_dlq.pay", all)
	f(topic, wire.RetryTopic("pay", "orders"), all)
	f(group, "_dlq.pay", "[describe read write]") // she may not delete the group either
	f(group, wire.RetryTopic("pay", "orders"), none)
	f(txnID, "_dlq.pay", all)
	f(txnID, handlertopic.NewTxnID("pay"), all)

	f(topic, "_dlq.pay.eu", none)
	f(topic, wire.RetryTopic("pay.eu", "orders"), none)
	f(txnID, "_dlq.pay.eu", none)
	f(txnID, handlertopic.NewTxnID("pay.eu"), none)
	f(txnID, "_dlq.pay.abcdefghijklmnop", none) // another group's redrive, not one of her handlers

	f(topic, "_dlq.my-mixed", "[describe write]")
	f(topic, wire.RetryTopic("my-mixed", "salaries"), none)
	f(topic, "_dlq.my-mirrored", "[describe write]")
	f(topic, "_dlq.my-old", none)
	f(topic, "_dlq.my-denied", none)
	f(topic, "_dlq.my-chained", all)
	f(topic, "_dlq.my-cycle", "[describe write]")
}

func TestSourcesAreProvenByTheirHash(t *testing.T) {
	long := strings.Repeat("x", 200)
	names := []string{long + "1", long + "2", "_retry.a.", "_retry.a.forged.0123456789ab",
		wire.RetryTopic("a", "b.c"), wire.RetryTopic("a.b", "c"), wire.RetryTopic("a/b", long+"2"), wire.RetryTopic("a_b", "d")}
	slices.Sort(names)
	var all topicNames
	for _, name := range names {
		all = append(all, &coord.Topic{Name: name})
	}
	for group, want := range map[string]string{"a": "b.c", "a.b": "c", "a/b": long + "2", "a_b": "d"} {
		if got := SourcesOf(all, group); !slices.Equal(got, []string{want}) {
			t.Errorf("group %s: %q, want %q", group, got, want)
		}
	}
}

func TestMirrorLearnsOfAHiddenSource(t *testing.T) {
	x := &Index{image: new(coord.Image)}
	x.setOwner("_dlq.pay", &owner{"pay", []string{"salaries"}, true})
	got := x.UnlistedSources("_dlq.pay", func(name string) bool { return name != "salaries" })
	if want := []string{"salaries", wire.RetryTopic("pay", "salaries")}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}
