package kafka

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/wire"
)

func matches(filter protocol.ACLFilter, k protocol.ACL) bool {
	number := func(want, have int8) bool { return want == protocol.MatchAny || want == have }
	text := func(want *string, have string) bool { return want == nil || *want == have }
	resource := text(filter.Name, k.Name) && number(filter.PatternType, k.PatternType)
	if filter.PatternType == protocol.PatternMatch {
		resource = text(filter.Name, k.Name) || k.Name == wire.Wildcard || k.PatternType == protocol.PatternPrefixed && strings.HasPrefix(*filter.Name, k.Name)
	}
	return resource && number(filter.ResourceType, k.ResourceType) && text(filter.Principal, k.Principal) &&
		text(filter.Host, k.Host) && number(filter.Operation, k.Operation) && number(filter.Permission, k.Permission)
}

// selectACLs filters all in place.
func selectACLs(all []wire.ACL, filter protocol.ACLFilter) []wire.ACL {
	if filter.Host != nil {
		filter.Host = new(acl.CanonicalHost(*filter.Host))
	}
	return slices.DeleteFunc(all, func(a wire.ACL) bool { return !matches(filter, acl.ToKafka(a)) })
}

func (rq *request) describeACLs(filter *protocol.ACLFilter) *protocol.DescribeACLsResponse {
	listed, err := ask[*wire.ListACLsResponse](rq, new(wire.ListACLsRequest))
	resp := &protocol.DescribeACLsResponse{Code: clusterErrors.code(err), Message: message(err)}
	if err != nil {
		return resp
	}
	index := map[wire.ACL]int{} // of each resource in the response
	for _, a := range selectACLs(listed.ACLs, *filter) {
		k, resource := acl.ToKafka(a), wire.ACL{Type: a.Type, Name: a.Name, Prefixed: a.Prefixed}
		if _, ok := index[resource]; !ok {
			index[resource] = len(resp.Resources)
			resp.Resources = append(resp.Resources, protocol.ACLResource{ResourceType: k.ResourceType, Name: k.Name, PatternType: k.PatternType})
		}
		r := &resp.Resources[index[resource]]
		r.Entries = append(r.Entries, protocol.ACLEntry{Principal: k.Principal, Host: k.Host, Operation: k.Operation, Permission: k.Permission})
	}
	return resp
}

func (rq *request) createACLs(req *protocol.CreateACLsRequest) *protocol.CreateACLsResponse {
	var valid []wire.ACL
	invalid := make([]error, len(req.ACLs))
	for i, k := range req.ACLs {
		var a wire.ACL
		if a, invalid[i] = acl.FromKafka(k); invalid[i] == nil && a.Op == wire.OpAlter {
			a.Op = wire.OpAlterOnly // Kafka's ALTER does not include ALTER_CONFIGS
		}
		if invalid[i] == nil {
			valid = append(valid, a)
		}
	}
	failure, resp := rq.call(&wire.AlterACLsRequest{Add: valid}), new(protocol.CreateACLsResponse)
	for _, err := range invalid {
		err = cmp.Or(failure, err)
		resp.Results = append(resp.Results, protocol.ACLResult{Code: clusterErrors.code(err), Message: message(err)})
	}
	return resp
}

func (rq *request) deleteACLs(req *protocol.DeleteACLsRequest) *protocol.DeleteACLsResponse {
	resp := new(protocol.DeleteACLsResponse)
	for _, filter := range req.Filters {
		var found []wire.ACL
		err := rq.onCurrentCluster()
		if err == nil {
			found = selectACLs(acl.All(rq.image()), filter) // a listing would need the right to describe
			err = rq.call(&wire.AlterACLsRequest{Remove: found})
		}
		r := protocol.DeletedACLs{Code: clusterErrors.code(err), Message: message(err)}
		for _, a := range found {
			k := acl.ToKafka(a)
			r.ACLs = append(r.ACLs, protocol.DeletedACL{
				Code: r.Code, ResourceType: k.ResourceType, Name: k.Name, PatternType: k.PatternType,
				Principal: k.Principal, Host: k.Host, Operation: k.Operation, Permission: k.Permission,
			})
		}
		resp.Results = append(resp.Results, r)
	}
	return resp
}
