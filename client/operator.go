package client

import (
	"context"
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// An Operator offers every administrative call: those of the [Client] that it embeds, and its own
// for a cluster's defaults, limits, placement, traffic, group settings, backups, mirrors and
// imported users. Get one from [Client.Operator]. Close closes that Client.
type Operator struct{ *Client }

// Operator returns the operator's calls, which use c's connections.
func (c *Client) Operator() Operator { return Operator{c} }

// AlterTopicDefaults changes the settings of all topics without values of their own, also
// future ones. Client.DescribeCluster returns the defaults. change.Replication must be 0.
func (o Operator) AlterTopicDefaults(ctx context.Context, change TopicChange) error {
	return o.alterTopic(ctx, wire.AlterTopicRequest{
		Action: wire.TopicSetDefaults, Set: change.Set, Unset: change.Unset, Replication: change.Replication, ValidateOnly: change.ValidateOnly,
	})
}

// AddPartitionsOn is Client.AddPartitions with the replicas of each new partition; see
// TopicSpec.Placement.
func (o Operator) AddPartitionsOn(ctx context.Context, name string, total int32, placement [][]wire.NodeID, validateOnly bool) error {
	return o.addPartitions(ctx, name, total, placement, validateOnly)
}

// SetNodeThrottle overrides Client.SetMoveThrottle for one broker. 0 removes the override.
func (o Operator) SetNodeThrottle(ctx context.Context, node wire.NodeID, rate int64) error {
	return o.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterThrottleNode, Node: node, Value: rate})
}

// SetClientQuotas sets or removes up to 16 client quotas at once.
func (o Operator) SetClientQuotas(ctx context.Context, quotas ...wire.ClientQuota) error {
	return o.alter(ctx, &wire.SetClientQuotasRequest{Request: newRequest(), Quotas: quotas})
}

// ListClientQuotas lists the quotas that SetClientQuotas or Kafka's tools have set.
func (o Operator) ListClientQuotas(ctx context.Context) ([]wire.ClientQuota, error) {
	var resp wire.ListQuotasResponse
	err := o.administer(ctx, new(wire.ListQuotasRequest), &resp)
	return resp.Clients, err
}

// A BrokerSetting is a value in force on one broker.
type BrokerSetting struct {
	Node   wire.NodeID `json:"node"`
	Name   string      `json:"name"`
	Value  string      `json:"value"`
	Source string      `json:"source"` // such as "default", "cluster override" or the line of a file
}

// BrokerSettings returns the settings that can change without a restart, by node, and the
// brokers that did not respond.
func (o Operator) BrokerSettings(ctx context.Context) (settings []BrokerSetting, missing []wire.NodeID, err error) {
	var resp manageapi.Settings
	err = o.manage(ctx, 0, manageapi.ListSettings, struct{}{}, &resp)
	for _, s := range resp.Settings {
		settings = append(settings, BrokerSetting(s))
	}
	return settings, resp.Missing, err
}

// AlterBrokerSettings overrides the configuration of one broker, or with node 0 of all.
// Overrides last until they are unset.
func (o Operator) AlterBrokerSettings(ctx context.Context, node wire.NodeID, set map[string]string, unset ...string) error {
	return o.alter(ctx, manageapi.Request(manageapi.AlterSettings, manageapi.AlterSettingsRequest{Node: node, Set: set, Unset: unset}))
}

// manage sends any broker a request that is meant to take it some time.
func (c *Client) manage(ctx context.Context, takes time.Duration, action string, body, result any) error {
	ctx, cancel := c.boundedBy(ctx, c.o.RequestTimeout+2*takes) // an attempt gets half
	defer cancel()
	req, resp := manageapi.Request(action, body), new(wire.ManageResponse)
	err := c.meta.try(ctx, func(ctx context.Context, addr string) error {
		defer c.watch(ctx, addr, takes, func(ctx context.Context) bool { return c.meta.fenced(ctx, addr) })()
		return c.meta.exchange(ctx, addr, req, resp)
	})
	if err != nil {
		return err
	}
	return manageapi.Decode(resp.Body, result)
}
