package differential

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Every ACL, user and quota of these actions belongs to a user of the sequence, who never connects.
const (
	userParam      = "user=u1|u1|u2 "
	aclParams      = userParam + "resource=topic|topic|group|txn name=a|ab host=any|any|10.0.0.1 "
	filterParams   = aclParams + "pattern=any|literal|prefixed|match operation=any|any|read|all permission=any|any|allow|deny broad=no|yes"
	aclMistakes    = "unknown-type unknown-operation unknown-pattern "
	mechanismParam = "mechanism=1|2 "
)

var securityActions = []action{
	{"CreateACLs", aclParams + "pattern=literal|prefixed operation=read|write|describe|alter|all permission=allow|allow|deny",
		aclMistakes + "twice any-operation match-pattern empty-name no-principal-type cluster-name", createACLs},
	{"DescribeACLs", filterParams, aclMistakes, describeACLs},
	{"DeleteACLs", filterParams, aclMistakes, deleteACLs},
	{"AlterUserSCRAMCredentials", userParam + mechanismParam + "do=set|set|delete",
		"twice set-and-delete empty-name unknown-mechanism few-iterations many-iterations", alterUsers},
	{"DescribeUserSCRAMCredentials", userParam + "all=no|yes", "twice", describeUsers},
	{"AlterClientQuotas", userParam + "client=none|c|default quota=producer_byte_rate|consumer_byte_rate|request_percentage do=set|set|remove validate=no|no|yes",
		"twice repeated-quota unknown-quota unknown-type no-entity negative zero fraction", alterClientQuotas},
	{"DescribeClientQuotas", userParam + "client=none|c|default|any strict=no|yes", "twice unknown-type unknown-match user-and-ip", describeClientQuotas},
	{"SASLHandshake", "", "", func(s *side) { s.send(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}) }},
	{"SASLAuthenticate", "", "", func(s *side) { s.send(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00u\x00p")}) }},
}

var aclResources = map[string]kmsg.ACLResourceType{
	"topic": kmsg.ACLResourceTypeTopic, "group": kmsg.ACLResourceTypeGroup, "txn": kmsg.ACLResourceTypeTransactionalId, "cluster": kmsg.ACLResourceTypeCluster,
}

func (s *side) user() string { return unless(s, s.prefix+s.arg("user"), "empty-name", "") }

// acl returns the step's ACL, as a filter.
func (s *side) acl() kmsg.DeleteACLsRequestFilter {
	pattern, _ := kmsg.ParseACLResourcePatternType(s.arg("pattern"))
	operation, _ := kmsg.ParseACLOperation(s.arg("operation"))
	permission, _ := kmsg.ParseACLPermissionType(s.arg("permission"))
	return kmsg.DeleteACLsRequestFilter{
		ResourceType: unless(s, aclResources[s.arg("resource")], "unknown-type", 0), ResourceName: new(s.prefix + s.arg("name")),
		ResourcePatternType: unless(s, pattern, "unknown-pattern", 0), Operation: unless(s, operation, "unknown-operation", 0), PermissionType: permission,
		Principal: new("User:" + s.prefix + s.arg("user")), Host: new(strings.Replace(s.arg("host"), "any", "*", 1)),
	}
}

func (s *side) aclFilter() kmsg.DeleteACLsRequestFilter {
	f := s.acl()
	if s.flag("broad") {
		f.ResourceType, f.ResourceName, f.Host = kmsg.ACLResourceTypeAny, nil, nil
	}
	return f
}

func createACLs(s *side) {
	f := s.acl()
	s.change(&kmsg.CreateACLsRequest{Creations: repeated(s, kmsg.CreateACLsRequestCreation{
		ResourceType:        unless(s, f.ResourceType, "cluster-name", kmsg.ACLResourceTypeCluster),
		ResourceName:        unless(s, *f.ResourceName, "empty-name", ""),
		ResourcePatternType: unless(s, f.ResourcePatternType, "match-pattern", kmsg.ACLResourcePatternTypeMatch),
		Principal:           unless(s, *f.Principal, "no-principal-type", s.user()),
		Operation:           unless(s, f.Operation, "any-operation", kmsg.ACLOperationAny),
		Host:                *f.Host, PermissionType: f.PermissionType,
	})})
}

// sortedText makes the order of elements without a key of their own the same on both sides.
func sortedText[T any](elements []T, text func(T) string) {
	slices.SortFunc(elements, func(a, b T) int { return strings.Compare(text(a), text(b)) })
}

func describeACLs(s *side) {
	f := s.aclFilter()
	resp := ask[*kmsg.DescribeACLsResponse](s, &kmsg.DescribeACLsRequest{
		ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
	})
	for _, r := range resp.Resources {
		sortedText(r.ACLs, func(a kmsg.DescribeACLsResponseResourceACL) string { return fmt.Sprint(a) })
	}
	sortedText(resp.Resources, func(r kmsg.DescribeACLsResponseResource) string { return fmt.Sprint(r) })
	s.observeResponse(resp)
}

func deleteACLs(s *side) {
	resp := ask[*kmsg.DeleteACLsResponse](s, &kmsg.DeleteACLsRequest{Filters: repeated(s, s.aclFilter())})
	for _, r := range resp.Results {
		sortedText(r.MatchingACLs, func(a kmsg.DeleteACLsResponseResultMatchingACL) string { return s.describe(a).String() })
	}
	s.observeResponse(resp)
	s.awaitMetadata()
}

func alterUsers(s *side) {
	mechanism := unless(s, int8(s.number("mechanism")), "unknown-mechanism", 7)
	req := new(kmsg.AlterUserSCRAMCredentialsRequest)
	if s.is("do", "delete") || s.errs("set-and-delete") {
		req.Deletions = repeated(s, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: s.user(), Mechanism: mechanism})
	}
	if s.is("do", "set") || s.errs("set-and-delete") {
		req.Upsertions = repeated(s, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: s.user(), Mechanism: mechanism, Iterations: unless(s, unless[int32](s, 4096, "few-iterations", 100), "many-iterations", 1<<30),
			Salt: bytes.Repeat([]byte{1}, 24), SaltedPassword: bytes.Repeat([]byte{2}, 32*int(s.number("mechanism"))),
		})
	}
	s.change(req)
}

func describeUsers(s *side) {
	req := new(kmsg.DescribeUserSCRAMCredentialsRequest)
	if !s.flag("all") || s.loggedIn { // Kafka does not respond when it denies the list of all
		req.Users = repeated(s, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: s.user()})
	}
	resp := ask[*kmsg.DescribeUserSCRAMCredentialsResponse](s, req)
	resp.Results = slices.DeleteFunc(resp.Results, func(r kmsg.DescribeUserSCRAMCredentialsResponseResult) bool {
		return !strings.HasPrefix(r.User, s.prefix)
	})
	s.observeResponse(resp)
}

func quotaEntity(user, client string) []kmsg.AlterClientQuotasRequestEntryEntity {
	entity := []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}}
	switch client {
	case "c":
		entity = append(entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: "client-id", Name: &client})
	case "default":
		entity = append(entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: "client-id"})
	}
	return entity
}

func alterClientQuotas(s *side) {
	entity := quotaEntity(s.user(), s.arg("client"))
	entity[0].Type = unless(s, "user", "unknown-type", "team")
	value, ok := map[string]float64{"negative": -1, "zero": 0, "fraction": 100_000.5}[s.arg("mistake")]
	if !ok {
		value = 100_000
	}
	ops := []kmsg.AlterClientQuotasRequestEntryOp{{Key: unless(s, s.arg("quota"), "unknown-quota", "other_rate"), Value: value, Remove: s.is("do", "remove")}}
	entry := kmsg.AlterClientQuotasRequestEntry{Entity: unless(s, entity, "no-entity", nil), Ops: slices.Repeat(ops, unless(s, 1, "repeated-quota", 2))}
	resp := ask[*kmsg.AlterClientQuotasResponse](s, &kmsg.AlterClientQuotasRequest{Entries: repeated(s, entry), ValidateOnly: s.flag("validate")})
	for _, e := range resp.Entries {
		sortedText(e.Entity, func(part kmsg.AlterClientQuotasResponseEntryEntity) string { return part.Type })
	}
	s.observeResponse(resp)
	s.awaitMetadata()
}

func describeClientQuotas(s *side) {
	type component = kmsg.DescribeClientQuotasRequestComponent
	filter := repeated(s, component{EntityType: unless(s, "user", "unknown-type", "team"), MatchType: unless[kmsg.QuotasMatchType](s, 0, "unknown-match", 7), Match: new(s.user())})
	clients := map[string]component{"c": {Match: new("c")}, "default": {MatchType: kmsg.QuotasMatchTypeDefault}, "any": {MatchType: kmsg.QuotasMatchTypeAny}}
	if c, ok := clients[s.arg("client")]; ok {
		c.EntityType = unless(s, "client-id", "user-and-ip", "ip")
		filter = append(filter, c)
	}
	resp := ask[*kmsg.DescribeClientQuotasResponse](s, &kmsg.DescribeClientQuotasRequest{Components: filter, Strict: s.flag("strict")})
	for _, e := range resp.Entries {
		sortedText(e.Entity, func(part kmsg.DescribeClientQuotasResponseEntryEntity) string { return part.Type })
	}
	sortedText(resp.Entries, func(e kmsg.DescribeClientQuotasResponseEntry) string { return s.describe(e).String() })
	s.observeResponse(resp)
}

// removeSecurity deletes the ACLs, passwords and quotas of the sequence's users.
func removeSecurity(s *side) {
	if !s.hasUsers {
		return
	}
	acls, quotas := new(kmsg.DeleteACLsRequest), new(kmsg.AlterClientQuotasRequest)
	var removals []kmsg.AlterClientQuotasRequestEntryOp
	for _, quota := range actions["AlterClientQuotas"].values("quota") {
		removals = append(removals, kmsg.AlterClientQuotasRequestEntryOp{Key: quota, Remove: true})
	}
	for _, user := range []string{s.prefix + "u1", s.prefix + "u2"} {
		const anything = 1
		acls.Filters = append(acls.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: anything, ResourcePatternType: anything, Operation: anything, PermissionType: anything, Principal: new("User:" + user),
		})
		for _, client := range actions["AlterClientQuotas"].values("client") {
			quotas.Entries = append(quotas.Entries, kmsg.AlterClientQuotasRequestEntry{Entity: quotaEntity(user, client), Ops: removals})
		}
		for _, mechanism := range []int8{1, 2} {
			check[kmsg.Response](s, &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: mechanism}}})
		}
	}
	check[kmsg.Response](s, acls)
	check[kmsg.Response](s, quotas)
}
