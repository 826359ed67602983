package kafkasource

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

// ACLs returns all rules of the cluster.
func (c *Conn) ACLs() (all []protocol.ACL, _ error) {
	const every = protocol.MatchAny
	var resp protocol.DescribeACLsResponse
	switch err := c.call(protocol.DescribeACLs, &protocol.ACLFilter{ResourceType: every, PatternType: every, Operation: every, Permission: every}, &resp); {
	case resp.Code == protocol.SecurityDisabled:
		return nil, wire.Errorf(wire.CodeUnsupported, "it has no authorizer; leave out --acls")
	case resp.Code == protocol.ClusterAuthorizationFailed:
		return nil, wire.Errorf(wire.CodeDenied, "the mirror's user needs DESCRIBE on the cluster")
	case err != nil || resp.Code != protocol.OK:
		return nil, cmp.Or(err, errorOf(resp.Code))
	}
	for _, r := range resp.Resources {
		for _, e := range r.Entries {
			all = append(all, protocol.ACL{ResourceType: r.ResourceType, Name: r.Name, PatternType: r.PatternType,
				Principal: e.Principal, Host: e.Host, Operation: e.Operation, Permission: e.Permission})
		}
	}
	return all, nil
}

// Sizes returns the bytes of the broker's replicas on its own disks.
func (c *Conn) Sizes() (map[wire.PartitionID]int64, error) {
	var resp protocol.DescribeLogDirsResponse
	err := c.call(protocol.DescribeLogDirs, &protocol.DescribeLogDirsRequest{}, &resp)
	sizes := map[wire.PartitionID]int64{}
	for _, dir := range resp.Dirs {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				id := wire.PartitionID{Topic: c.topics.id(t.Name), Partition: p.Partition}
				sizes[id] = max(sizes[id], p.Bytes)
			}
		}
	}
	return sizes, cmp.Or(err, errorOf(resp.Code))
}

// Usage counts things that a cluster keeps beside its topics and groups.
type Usage struct{ ACLs, Quotas, Users int }

// Usage leaves at 0 what the broker lacks or does not show to this user.
func (c *Conn) Usage() (u Usage) {
	if rules, err := c.ACLs(); err == nil {
		u.ACLs = len(rules)
	}
	if resp := new(protocol.DescribeClientQuotasResponse); c.call(protocol.DescribeClientQuotas, &protocol.DescribeClientQuotasRequest{}, resp) == nil {
		u.Quotas = len(resp.Entries)
	}
	if resp := new(protocol.DescribeUsersResponse); c.call(protocol.DescribeUserSCRAMCredentials, &protocol.DescribeUsersRequest{}, resp) == nil {
		u.Users = len(resp.Users)
	}
	return u
}

// Transactions returns how many transactional ids the broker coordinates.
func (c *Conn) Transactions() (int, error) {
	var resp protocol.ListTransactionsResponse
	err := c.call(protocol.ListTransactions, &protocol.ListTransactionsRequest{MinAgeMillis: -1}, &resp)
	return len(resp.Transactions), cmp.Or(err, errorOf(resp.Code))
}
