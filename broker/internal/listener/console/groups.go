package console

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/groupwhy"
	"github.com/teralog/teralog/wire"
)

const (
	maxGroupRows       = 50
	maxGroupPartitions = 200
)

// A GroupList holds a page of the groups whose names match.
type GroupList struct {
	Groups     []Group `json:"groups"`
	Total      int     `json:"total"`
	Incomplete bool    `json:"incomplete"` // a coordinator did not respond
}

// Lag is a backlog in its three units.
type Lag struct {
	Records int64 `json:"lag"`
	Bytes   int64 `json:"lag_bytes"`
	Millis  int64 `json:"lag_ms"`
}

// A Group is one row of the list.
type Group struct {
	Name        string      `json:"name"`
	Kind        string      `json:"kind"` // "consumer" or "share"
	State       string      `json:"state"`
	MemberCount int32       `json:"member_count"`
	Coordinator wire.NodeID `json:"coordinator"`
	Lag
	LagComplete bool `json:"lag_complete"`
}

// A GroupPage shows one group, with a page of the partitions that match, the greatest lag first.
type GroupPage struct {
	Group
	PartitionCount int              `json:"partition_count"`
	Partitions     []groupPartition `json:"partitions,omitempty"`
	Members        []groupMember    `json:"members,omitempty"`
	Rebalances     []groupRebalance `json:"rebalances,omitempty"`
	History        []lagSample      `json:"history,omitempty"`
	Now            int64            `json:"now"` // Unix milliseconds

	Settings []manageapi.GroupSetting `json:"settings,omitempty"` // the group's own
	Waiting  []manageapi.WaitingKey   `json:"waiting,omitempty"`  // a page, the longest wait first
	Reasons  []groupwhy.Reason        `json:"reasons,omitempty"`

	WaitingKeys     int64  `json:"waiting_keys,omitempty"`      // all of them
	DeadLetterTopic string `json:"dead_letter_topic,omitempty"` // with Waiting; its letters have the keys
}

type groupPartition struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Member    string      `json:"member"`
	Offset    wire.Offset `json:"offset"`
	Status    string      `json:"status"`
	Lag

	Share *manageapi.SharePartition `json:"share,omitempty"`
}

type groupMember struct {
	ID       string `json:"id"`
	Instance string `json:"instance"`
	Client   string `json:"client"`
	Host     string `json:"host"`
	Overdue  bool   `json:"overdue"`
	Blocking bool   `json:"blocking"`
}

type groupRebalance struct {
	Time           int64  `json:"time"`
	DurationMillis int64  `json:"duration_ms"`
	Generation     int32  `json:"generation"`
	Cause          string `json:"cause"`
}

type lagSample struct {
	Time int64 `json:"time"`
	Lag
}

func (b *Broker) groupRoutes() []Route {
	return []Route{
		{Path: "/api/groups", Params: []string{"find", "skip"}, Page: "groups", Serve: b.listGroups},
		{Path: "/api/group", Params: []string{"group", "find", "skip", "skip_keys"}, Serve: b.showGroup},
		{Path: "/api/topic-groups", Params: []string{"topic"}, Serve: b.listTopicGroups},
		{Path: "/api/dead-letter-topics", Page: "dead-letters", Serve: b.listDeadLetterTopics},
		{Path: "/api/dead-letters", Params: []string{"topic", "offset", "filter", "origins", "resume"}, Serve: b.listDeadLetters},
	}
}

// groupsFor lists by name, without their lag, the groups that the caller of c may see.
func (b *Broker) groupsFor(c ops.Call) (groups []Group, incomplete bool) {
	groups, t := []Group{}, b.Image().TopicByID(coord.GroupsTopic)
	for shard := int32(0); t != nil && int(shard) < len(t.Partitions); shard++ {
		var resp wire.ListGroupsResponse
		if c.AskShard(t, shard, &wire.ListGroupsRequest{Shard: shard}, &resp) != nil {
			incomplete = true
		}
		for _, g := range resp.Groups {
			if !wire.IsDeadLetterTopic(g.Name) {
				groups = append(groups, groupRow(g))
			}
		}
	}
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	return groups, incomplete
}

func (b *Broker) listGroups(q *Query) (any, error) {
	all, incomplete := b.groupsFor(q.ops)
	list := GroupList{Groups: slices.DeleteFunc(all, func(g Group) bool { return !q.finds(g.Name) }), Incomplete: incomplete}
	list.Total, list.Groups = len(list.Groups), pageOf(q, list.Groups, maxGroupRows)
	for i := 0; i < len(list.Groups) && q.Context().Err() == nil; i++ {
		if d, err := b.describeGroup(q, list.Groups[i].Name); err == nil {
			list.Groups[i] = groupWithLag(d)
		}
	}
	return list, nil
}

func groupRow(g wire.GroupSummary) Group {
	kind := "consumer"
	if g.ProtocolType == kafkagroup.ShareType {
		kind = "share"
	}
	return Group{Name: g.Name, Kind: kind, State: g.State.String(), MemberCount: g.MemberCount, Coordinator: g.Coordinator}
}

func groupWithLag(d *wire.GroupDescription) Group {
	g := groupRow(d.GroupSummary)
	lag, complete := d.Lag()
	g.Lag, g.LagComplete = Lag(lag), complete
	return g
}

func (b *Broker) showGroup(q *Query) (any, error) {
	if err := wire.CheckGroupName(q.Text("group")); err != nil {
		q.fail("%v", err)
		return nil, q.Err()
	}
	d, err := b.describeGroup(q, q.Text("group"))
	if err != nil {
		return nil, err
	}
	page := b.groupPage(q, d)
	details, err := b.addDetails(q, page, d.Partitions)
	if err != nil {
		return nil, err
	}
	page.Reasons = b.groupReasons(q, d, details)
	return page, nil
}

// addDetails adds the settings, and the states of a share group. Only the page of a share group needs them.
func (b *Broker) addDetails(q *Query, page *GroupPage, visible []wire.GroupPartition) (manageapi.Details, error) {
	var resp wire.ManageResponse
	var details manageapi.Details
	body := manageapi.DetailsRequest{Group: page.Name, Skip: uint32(q.Number("skip_keys", 0, math.MaxInt32, 0))}
	topics := map[string]bool{} // so that the keys of hidden topics take no room on the page
	for _, p := range visible {
		topics[p.Topic] = true
	}
	body.Topics = slices.Sorted(maps.Keys(topics))
	t, req := b.Image().TopicByID(coord.GroupsTopic), manageapi.Request(manageapi.GroupDetails, body)
	err := q.ops.AskShard(t, wire.ShardOf(page.Name, len(t.Partitions)), req, &resp)
	if err != nil && page.Kind != "share" {
		return details, nil
	}
	if err = cmp.Or(err, manageapi.Decode(resp.Body, &details)); err != nil {
		return details, err
	}
	page.Settings, page.Waiting = details.Settings, details.Waiting
	if len(page.Waiting) > 0 {
		page.DeadLetterTopic = wire.DeadLetterTopic(page.Name)
	}
	for _, s := range details.Shares {
		page.WaitingKeys += s.WaitingKeys
	}
	for i, p := range page.Partitions {
		same := func(s manageapi.SharePartition) bool { return s.Partition == p.Partition && s.Topic == p.Topic }
		if at := slices.IndexFunc(details.Shares, same); at >= 0 {
			page.Partitions[i].Share = &details.Shares[at]
		}
	}
	return details, nil
}

func (b *Broker) describeGroup(q *Query, name string) (*wire.GroupDescription, error) {
	needs := ops.Named("group.describe").Needs
	if err := needs.Authorize(q.Caller, wire.ResourceGroup, name); err != nil { // whether or not it exists
		return nil, err
	}
	t := b.Image().TopicByID(coord.GroupsTopic)
	if t == nil {
		return nil, wire.Errorf(wire.CodeUnknownGroup, "there is no group %q", name)
	}
	var d wire.DescribeGroupResponse
	err := q.ops.AskShard(t, wire.ShardOf(name, len(t.Partitions)), &wire.DescribeGroupRequest{Group: name}, &d)
	return &d.GroupDescription, err
}

func (b *Broker) groupPage(q *Query, d *wire.GroupDescription) *GroupPage {
	page := &GroupPage{Group: groupWithLag(d), Now: b.Now().Wall}
	slices.SortStableFunc(d.Partitions, func(a, b wire.GroupPartition) int {
		return cmp.Or(cmp.Compare(b.Code, a.Code), cmp.Compare(b.Records, a.Records))
	})
	found := slices.DeleteFunc(slices.Clone(d.Partitions), func(p wire.GroupPartition) bool {
		return !q.finds(fmt.Sprintf("%s/%d", p.Topic, p.ID.Partition), p.Member)
	})
	page.PartitionCount = len(found)
	for _, p := range pageOf(q, found, maxGroupPartitions) {
		page.Partitions = append(page.Partitions, groupPartition{p.Topic, p.ID.Partition, p.Member, p.Offset, p.Code.Error(), Lag(p.Lag), nil})
	}
	for _, m := range d.Members {
		page.Members = append(page.Members, groupMember{m.ID, m.Instance, m.Client, m.Host, m.Overdue, m.Blocking})
	}
	for _, r := range slices.Backward(d.Rebalances) {
		page.Rebalances = append(page.Rebalances, groupRebalance(r))
	}
	for _, s := range d.History {
		page.History = append(page.History, lagSample{s.Time, Lag(s.Lag)})
	}
	return page
}
