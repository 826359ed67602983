package differential

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// After LogIn, a sequence's clients are a user who has only the ACLs that Grant has created.
var accessActions = []action{
	{"LogIn", "", "", logIn},
	{"Grant", "permission=allow|allow|allow|deny on=topic|topic|topic|group|group|txn|cluster|cluster " +
		"operation=all|all|all|all|read|read|write|create|delete|alter|describe|describe|describe_configs|alter_configs|idempotent_write|cluster_action " +
		"names=prefix|prefix|exact|wildcard whom=user|user|user|everyone from=anywhere|anywhere|anywhere|anywhere|anywhere|here|elsewhere", "", grant},
	{"Revoke", "which=newest|oldest", "", revoke},
}

// accessMistakes are those that a restricted client makes. With others, the result would
// only show whether a broker validates a request before it authorizes it.
var accessMistakes = []string{"unknown-topic", "unknown-group", "unknown-partition", "also-topic"}

// restricted reports whether q needs brokers that enforce ACLs.
func (q Sequence) restricted() bool {
	return slices.ContainsFunc(q, func(s step) bool { return s.action.name == "LogIn" })
}

func (s *side) restrictedUser() string { return s.prefix + "client" }

func logIn(s *side) {
	if s.loggedIn {
		return
	}
	const password, sha256Mechanism, iterations = "a password for one sequence", 1, 4096
	salt := bytes.Repeat([]byte{1}, 24)
	salted, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	resp := check[*kmsg.AlterUserSCRAMCredentialsResponse](s, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: s.restrictedUser(), Mechanism: sha256Mechanism, Iterations: iterations, Salt: salt, SaltedPassword: salted,
	}}})
	s.observe("User", codeName(resp.Results[0].ErrorCode))
	s.awaitMetadata()
	s.loggedIn = true

	endFetchSession(s)
	conns := []*conn{&s.client, &s.fetcher}
	for _, m := range s.members {
		if m.classic.waiting == nil && m.share.epoch == 0 { // otherwise the connection has a state
			conns = append(conns, &m.conn)
		}
	}
	for _, c := range conns {
		c.close()
		c.Endpoint = Endpoint{s.loginAddr, s.restrictedUser(), password}
	}
}

// A granted ACL has a label for side.state, such as "deny-read-topic".
type granted struct {
	label string
	acl   kmsg.CreateACLsRequestCreation
}

func grant(s *side) {
	acl := kmsg.CreateACLsRequestCreation{
		ResourceType: aclResources[s.arg("on")], ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:" + s.restrictedUser(),
		Host: map[string]string{"anywhere": "*", "here": "127.0.0.1", "elsewhere": "10.0.0.1"}[s.arg("from")],
	}
	acl.Operation, _ = kmsg.ParseACLOperation(s.arg("operation"))
	acl.PermissionType, _ = kmsg.ParseACLPermissionType(s.arg("permission"))
	switch {
	case s.is("on", "cluster"):
		acl.ResourceName = "kafka-cluster"
	case s.is("names", "exact"):
		acl.ResourceName = s.prefix + map[string]string{"topic": "a", "group": "g", "txn": "txn1"}[s.arg("on")]
	case s.is("names", "wildcard") && !s.is("on", "group"): // reading another sequence's group would allow writing its dead letters
		acl.ResourceName = "*"
	default:
		acl.ResourceName, acl.ResourcePatternType = s.prefix, kmsg.ACLResourcePatternTypePrefixed
	}
	// A rule for everyone must not reach other sequences, as one that allows writing would through InitProducerID.
	writes := s.is("on", "topic") && (s.is("operation", "all") || s.is("operation", "write"))
	if s.is("whom", "everyone") && strings.HasPrefix(acl.ResourceName, s.prefix) && !writes {
		acl.Principal = "User:*"
	}
	resp := check[*kmsg.CreateACLsResponse](s, &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{acl}})
	s.observe("Granted", codeName(resp.Results[0].ErrorCode))
	s.grants = append(s.grants, granted{fmt.Sprint(s.arg("permission"), "-", s.arg("operation"), "-", s.arg("on")), acl})
	s.awaitMetadata()
}

func revoke(s *side) {
	if len(s.grants) == 0 {
		return
	}
	g := s.grants[0]
	if s.is("which", "newest") {
		g = s.grants[len(s.grants)-1]
	}
	s.deleteGrants(g)
	s.grants = slices.DeleteFunc(s.grants, func(other granted) bool { return fmt.Sprint(other) == fmt.Sprint(g) })
	s.awaitMetadata()
}

func (s *side) deleteGrants(all ...granted) {
	req := new(kmsg.DeleteACLsRequest)
	for _, g := range all {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: g.acl.ResourceType, ResourceName: &g.acl.ResourceName, ResourcePatternType: g.acl.ResourcePatternType,
			Principal: &g.acl.Principal, Host: &g.acl.Host, Operation: g.acl.Operation, PermissionType: g.acl.PermissionType,
		})
	}
	check[kmsg.Response](s, req)
}

// removeAccess deletes what LogIn and Grant have created.
func removeAccess(s *side) {
	if len(s.grants) > 0 {
		s.deleteGrants(s.grants...)
	}
	if s.loggedIn {
		deletions := []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: s.restrictedUser(), Mechanism: 1}}
		check[kmsg.Response](s, &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: deletions})
	}
}
