package wire

import (
	"fmt"
	"strings"
	"unicode"
)

// An Op is an operation that ACLs allow or deny. The numbers are Kafka's.
type Op uint8

// The operations. Allowing read, write, delete or alter also allows describe.
// Allowing alter also allows alter-configs, which allows describe-configs.
const (
	OpAll Op = 2 + iota
	OpRead
	OpWrite
	OpCreate
	OpDelete
	OpAlter
	OpDescribe
	OpClusterAction // stored for Kafka tools; no request needs it
	OpDescribeConfigs
	OpAlterConfigs
	OpIdempotentWrite
)

// OpAlterOnly is Kafka's ALTER: in an ACL, it is OpAlter without alter-configs and
// describe-configs. Its number is not Kafka's.
const OpAlterOnly Op = 128

var opNames = []string{OpAll: "all", "read", "write", "create", "delete", "alter", "describe", "cluster-action", "describe-configs", "alter-configs", "idempotent-write"}

// String returns the name of o, or "" if it is unknown.
func (o Op) String() string {
	if o == OpAlterOnly {
		return "alter-only"
	}
	return enumName(opNames, o)
}

// ParseOp accepts the names of operations in any case, also as Kafka spells them.
func ParseOp(s string) (Op, error) {
	letters := strings.NewReplacer("-", "", "_", "", " ", "").Replace
	for o := OpAll; o <= OpAlterOnly; o++ {
		if o.String() != "" && strings.EqualFold(letters(s), letters(o.String())) {
			return o, nil
		}
	}
	return 0, fmt.Errorf("unknown operation %.40q; expected one of %s, %v", s, strings.Join(opNames[OpAll:], ", "), OpAlterOnly)
}

func enumName[T ~uint8](names []string, v T) string {
	if int(v) < len(names) {
		return names[v]
	}
	return ""
}

// A ResourceType is a kind of thing that ACLs protect. The numbers are Kafka's.
type ResourceType uint8

// The resource types. The cluster's name is the empty string.
const (
	ResourceTopic ResourceType = 2 + iota
	ResourceGroup
	ResourceCluster
	ResourceTxnID
)

var resourceNames = []string{ResourceTopic: "topic", "group", "cluster", "transactional-id"}

// String returns the name of t, or "" if it is unknown.
func (t ResourceType) String() string { return enumName(resourceNames, t) }

// Describe names a resource of this type in a message.
func (t ResourceType) Describe(name string) string {
	if t == ResourceCluster {
		return "the cluster"
	}
	return fmt.Sprintf("%v %.256q", t, name)
}

// Wildcard matches every principal, host or resource name.
const Wildcard = "*"

// RolePrefix precedes the name of a role in an ACL's principal.
const RolePrefix = "role:"

// IsRole reports whether the principal of an ACL is a role.
func IsRole(principal string) bool { return strings.HasPrefix(principal, RolePrefix) }

// An ACL allows or denies an operation. A denial overrides every allowance, and
// whatever no ACL allows is denied.
type ACL struct {
	Principal string // a user, RolePrefix and a role, or Wildcard
	Host      string // an IP address, a CIDR network, or Wildcard; empty means Wildcard
	Type      ResourceType
	Name      string // or Wildcard
	Prefixed  bool   // Name is a prefix
	Op        Op
	Deny      bool
}

func (a ACL) String() string {
	verb, resource := "allow", a.Type.Describe(a.Name)
	if a.Deny {
		verb = "deny"
	}
	if a.Prefixed {
		resource = fmt.Sprintf("%v prefix %q", a.Type, a.Name)
	}
	if a.Host != "" && a.Host != Wildcard {
		resource += " from " + a.Host
	}
	return fmt.Sprintf("%s %s %v on %s", verb, a.Principal, a.Op, resource)
}

// MaxPrincipal is the greatest length of a principal, in bytes.
const MaxPrincipal = 255

// CheckPrincipal returns INVALID_NAME unless s can name a user. Names beginning with @ are
// reserved. Names are compared by their bytes, so the usual ways in which one could imitate
// another are refused: invisible characters, separate accents, and words of mixed alphabets.
func CheckPrincipal(s string) error {
	if s == "" || len(s) > MaxPrincipal || s[0] == '@' || s != strings.TrimSpace(s) || strings.ContainsFunc(s, unfitForName) {
		return Errorf(CodeInvalidName, "%.80q is not a user name: use 1 to %d bytes of visible UTF-8 with composed accents (NFC), "+
			"without *, a leading @ or outer spaces", s, MaxPrincipal)
	}
	for word := range strings.FieldsFuncSeq(s, func(r rune) bool { return !unicode.In(r, unicode.L, unicode.M) }) {
		latin := strings.ContainsFunc(word, func(r rune) bool { return unicode.Is(unicode.Latin, r) })
		if latin && strings.ContainsFunc(word, func(r rune) bool { return unicode.In(r, unicode.Cyrillic, unicode.Greek) }) {
			return Errorf(CodeInvalidName, "%+.80q is not a user name: a word mixes Latin with Cyrillic or Greek letters", s)
		}
	}
	return nil
}

// unfitForName finds combining accents and variation selectors by their script, Inherited.
func unfitForName(r rune) bool {
	return r == '*' || r == unicode.ReplacementChar || !unicode.IsPrint(r) ||
		unicode.In(r, unicode.Inherited, unicode.Other_Default_Ignorable_Code_Point)
}
