package access

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/wire"
)

func TestTranslateACLs(t *testing.T) {
	rule := func(permission int8, principal string, op wire.Op, kind wire.ResourceType, name string) protocol.ACL {
		return protocol.ACL{ResourceType: int8(kind), Name: name, PatternType: protocol.PatternLiteral, Principal: principal, Host: "*", Operation: int8(op), Permission: permission}
	}
	scope := aclScope{Record: meta.Record{MirrorSpec: wire.MirrorSpec{Topics: []string{"orders*"}, Groups: []string{"pay", "team-?"}}}, mirrored: []string{"orders"}}
	f := func(want string, notes int, rules ...protocol.ACL) {
		t.Helper()
		got, noted := translateACLs(rules, scope)
		if fmt.Sprint(got) != "["+want+"]" || len(noted) != notes {
			t.Errorf("got %v with %v, want %s with %d notes", got, noted, want, notes)
		}
	}
	const allow, deny, topic = protocol.PermissionAllow, protocol.PermissionDeny, wire.ResourceTopic
	reads := rule(allow, "User:a", wire.OpRead, topic, "orders")

	f(`allow a alter-only on topic "orders"`, 0, rule(allow, "User:a", wire.OpAlter, topic, "orders"))
	f("", 0, rule(allow, "User:a", wire.OpRead, topic, "other"))
	f(`deny a read on topic "other"`, 0, rule(deny, "User:a", wire.OpRead, topic, "other"))
	f("", 1, rule(allow, "User:a", wire.OpAll, wire.ResourceCluster, protocol.ClusterName))
	f("", 2, reads, rule(deny, "Group:interns", wire.OpRead, topic, "*"))
	f(`deny ü read on topic "*"`, 0, rule(deny, "User:ü", wire.OpRead, topic, "*"))
	f(`allow a read on topic "orders"`, 1, reads, rule(deny, "User:tab\t", wire.OpRead, topic, "*"))
	f("", 2, rule(allow, "User:*", wire.OpRead, topic, "*"), rule(deny, "User:tab\t", wire.OpRead, topic, "orders"))

	prefixed := func(kind wire.ResourceType, name string) protocol.ACL {
		k := rule(allow, "User:a", wire.OpRead, kind, name)
		k.PatternType = protocol.PatternPrefixed
		return k
	}
	f(`allow a read on topic prefix "orders"`, 1, prefixed(topic, "o"))
	f(`allow a read on topic prefix "orders-eu"`, 0, prefixed(topic, "orders-eu"))
	f(`allow a read on group "pay"`, 1, prefixed(wire.ResourceGroup, "pay"), prefixed(wire.ResourceGroup, "other"))
	f(`allow a read on group "pay" allow a read on group prefix "team-"`, 1, rule(allow, "User:a", wire.OpRead, wire.ResourceGroup, "*"))
	scope.Topics = []string{"*"}
	f(`allow a read on topic "*"`, 0, rule(allow, "User:a", wire.OpRead, topic, "*"))
	scope.own = []string{"own"}
	f(`allow a read on topic "orders"`, 1, prefixed(topic, "o"), rule(allow, "User:a", wire.OpRead, topic, "own"))
	f(`deny a read on topic "*"`, 1, rule(deny, "User:a", wire.OpRead, topic, "*"))
}
