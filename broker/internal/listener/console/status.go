package console

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

const maxClusterRows = 100

// Health is the response of /api/health.
type Health struct {
	Healthy  bool      `json:"healthy"`
	Findings []finding `json:"findings"`
}

type finding struct {
	Kind     string      `json:"kind"`
	Severity string      `json:"severity"`
	Node     wire.NodeID `json:"node"`
	Cause    string      `json:"cause"`
	Command  string      `json:"command"`
}

// health serves the findings that `cluster health` prints.
func (b *Broker) health(q *Query) (any, error) {
	resp, err := q.ops.Serve(new(wire.HealthRequest))
	if err != nil {
		return nil, err
	}
	h := Health{Healthy: true, Findings: []finding{}}
	for _, f := range resp.(*wire.HealthResponse).Findings {
		h.Healthy = h.Healthy && f.Severity == wire.SeverityWarning
		h.Findings = append(h.Findings, finding{f.Kind, f.Severity.String(), f.Node, f.Cause, f.Command})
	}
	return h, nil
}

// brokerList is the response of /api/brokers. Its counts include internal partitions.
type brokerList struct {
	ops.Brokers
	Unreadable int `json:"unreadable"` // partitions without a leader that responds
	Unwritable int `json:"unwritable"` // those, and partitions where writes with acks=all fail or wait
}

// listBrokers goes by the brokers that respond, since the metadata learns of a failure
// late, and never without a controller.
func (b *Broker) listBrokers(q *Query) (any, error) {
	all, err := q.ops.Brokers()
	list, image := brokerList{Brokers: all}, b.Image()
	silent := func(node wire.NodeID) bool { return node == wire.NoNode || slices.Contains(all.Missing, node) }
	for t := range image.AllTopics() {
		for _, p := range t.States {
			if silent(p.Leader) {
				list.Unreadable++
			}
			if silent(p.Leader) || slices.ContainsFunc(p.ISR, silent) || !image.CanCommit(t, p, p.ISR) {
				list.Unwritable++
			}
		}
	}
	return list, err
}

// clientList is the response of /api/clients, with a page of the clients that match.
type clientList struct {
	manageapi.Activity
	Count  int  `json:"client_count"`
	Capped bool `json:"capped"` // only a search finds the less busy ones
}

// listClients measures for two seconds.
func (b *Broker) listClients(q *Query) (any, error) {
	var resp wire.ManageResponse
	var list clientList
	req := manageapi.MeasureRequest{WindowMillis: 2000, Match: strings.TrimSpace(q.Text("find"))}
	if err := b.ask(q, b.Node, manageapi.Request(manageapi.Measure, req), &resp); err != nil {
		return nil, err
	}
	err := manageapi.Decode(resp.Body, &list.Activity)
	list.Count, list.Capped = len(list.Clients), len(list.Clients) == manageapi.MaxActivityRows
	list.Clients, list.Topics, list.Partitions = pageOf(q, list.Clients, maxRows), pageOf(q, list.Topics, maxRows), pageOf(q, list.Partitions, maxRows)
	return list, err
}

// A ClusterPage holds a page of the degraded partitions that match, and one of the followers.
type ClusterPage struct {
	monitor.Cluster
	DegradedCount int `json:"degraded_count"`
	FollowerCount int `json:"follower_count"`
}

func (b *Broker) showCluster(q *Query) (any, error) {
	c, err := q.ops.Cluster()
	c.Degraded = slices.DeleteFunc(c.Degraded, func(p monitor.DegradedPartition) bool { return !q.finds(fmt.Sprintf("%s/%d", p.Topic, p.Partition)) })
	c.Followers = slices.DeleteFunc(c.Followers, func(f monitor.Follower) bool { return !q.finds(fmt.Sprintf("%s/%d", f.Topic, f.Partition)) })
	page := ClusterPage{c, len(c.Degraded), len(c.Followers)}
	page.Degraded, page.Followers = pageOf(q, c.Degraded, maxClusterRows), pageOf(q, c.Followers, maxClusterRows)
	return page, err
}

func (b *Broker) overview(q *Query) (any, error) {
	o, err := q.ops.Overview()
	if err != nil {
		return nil, err
	}
	s := b.session(q)
	o.RecordsOff, o.ActionsOff, o.User, o.Pages, o.Session = s.RecordsOff, s.ActionsOff, s.User, s.Pages, s.Session
	return o, nil
}

// A session says what the console can offer its caller. It holds nothing about the cluster.
type session struct {
	User       string   `json:"user,omitempty"`
	Session    bool     `json:"session,omitempty"` // the user can log out
	Overview   bool     `json:"overview"`          // the user may describe the cluster
	Pages      []string `json:"pages"`             // those of features that the user may open
	RecordsOff string   `json:"records_off,omitempty"`
	ActionsOff string   `json:"actions_off,omitempty"`
	Wall       int64    `json:"wall"` // Unix milliseconds
}

func (b *Broker) session(q *Query) session {
	s := session{
		User: q.Caller.Principal, Overview: ops.MayUseRoute(q.Caller, "/api/overview"), Wall: b.Now().Wall,
		RecordsOff: b.recordsHidden(q.request), ActionsOff: b.actionsOff(q.request),
		Session: q.Caller.Expires != 0 && q.request.Header.Get("Authorization") == "",
	}
	for _, route := range b.featureRoutes() {
		// Whoever may describe the cluster sees every page, and there learns which right it lacks.
		if route.Page != "" && !slices.Contains(s.Pages, route.Page) && (s.Overview || ops.MayUseRoute(q.Caller, route.Pattern())) {
			s.Pages = append(s.Pages, route.Page)
		}
	}
	return s
}
