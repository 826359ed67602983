package acl

import (
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

// ToKafka returns a rule in Kafka's form. Operations and resource types have the same numbers.
func ToKafka(a wire.ACL) protocol.ACL {
	k := protocol.ACL{
		ResourceType: int8(a.Type), Name: a.Name, PatternType: protocol.PatternLiteral,
		Principal: protocol.UserPrefix + a.Principal, Host: a.Host, Operation: int8(a.Op), Permission: protocol.PermissionAllow,
	}
	if wire.IsRole(a.Principal) { // to Kafka's tools, a principal of the type "role"
		k.Principal = a.Principal
	}
	if a.Type == wire.ResourceCluster {
		k.Name = protocol.ClusterName
	}
	if a.Op == wire.OpAlterOnly {
		k.Operation = int8(wire.OpAlter)
	}
	if a.Prefixed {
		k.PatternType = protocol.PatternPrefixed
	}
	if a.Deny {
		k.Permission = protocol.PermissionDeny
	}
	return k
}

// FromKafka returns the canonical form of a rule of Kafka. It leaves ALTER as wire.OpAlter,
// although wire.OpAlterOnly has its exact meaning.
func FromKafka(k protocol.ACL) (wire.ACL, error) {
	a := wire.ACL{
		Type: wire.ResourceType(k.ResourceType), Name: k.Name, Prefixed: k.PatternType == protocol.PatternPrefixed,
		Principal: strings.TrimPrefix(k.Principal, protocol.UserPrefix), Host: k.Host, Op: wire.Op(k.Operation), Deny: k.Permission == protocol.PermissionDeny,
	}
	if a.Type == wire.ResourceCluster {
		a.Name = ""
	}
	if wire.IsRole(a.Principal) && a.Principal != k.Principal {
		return a, invalid("no user's name begins with %s; write a role without %s", wire.RolePrefix, protocol.UserPrefix)
	}
	if ToKafka(a) != k {
		return a, invalid("an ACL allows or denies %sNAME or role:NAME an operation on a literal or prefixed name; the cluster's is %s", protocol.UserPrefix, protocol.ClusterName)
	}
	if k.Host == "" {
		return a, invalid("the ACL's host is empty; * stands for every host")
	}
	return Canonical(a)
}
