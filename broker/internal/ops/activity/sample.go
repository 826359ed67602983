package activity

import (
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// A sample holds one broker's counters at one time.
type sample struct {
	node    wire.NodeID
	at      time.Duration
	logs    map[wire.PartitionID]logCounts
	clients map[*admission.Caller]clientCounts
}

type logCounts struct {
	topic             string
	leading           bool
	end               wire.Offset
	appended, fetched int64 // bytes
}

type clientCounts struct {
	admission.Usage
	open bool
}

// since returns a row for each busy partition and each connection, unmerged and in any order.
func (s sample) since(old sample, req manageapi.MeasureRequest) (a manageapi.Activity) {
	rate := func(now, before int64) float64 { return float64(max(now-before, 0)) / (s.at - old.at).Seconds() }
	for id, l := range s.logs {
		was := old.logs[id]
		row := manageapi.LogRow{Topic: l.topic, Partition: id.Partition, Node: wire.NoNode}
		row.BytesOut = rate(l.fetched, was.fetched)
		if l.leading {
			row.Node = s.node
		}
		if l.leading && was.leading { // what a follower appends has been counted by its leader
			row.BytesIn, row.Records = rate(l.appended, was.appended), rate(int64(l.end), int64(was.end))
		}
		add(&a.Total, row.Rates)
		if row.Rates != (manageapi.Rates{}) && matches(l.topic, req) {
			a.Partitions = append(a.Partitions, row)
			a.Topics = append(a.Topics, manageapi.LogRow{Topic: l.topic, Partition: -1, Node: wire.NoNode, Rates: row.Rates})
		}
	}
	for who, c := range s.clients {
		was := old.clients[who]
		row := manageapi.ClientRow{Identity: identity(who, req.PerConnection), Nodes: []wire.NodeID{s.node}}
		row.BytesIn, row.BytesOut, row.Requests = rate(c.Produced, was.Produced), rate(c.Fetched, was.Fetched), rate(c.Requests, was.Requests)
		if c.open {
			row.Connections = 1
		}
		add(&a.Total, manageapi.Rates{Requests: row.Requests})
		a.Connections += row.Connections
		if (c.open || row.Rates != manageapi.Rates{}) && matches(describe(row.Identity), req) {
			a.Clients = append(a.Clients, row)
		}
	}
	return a
}

func matches(text string, req manageapi.MeasureRequest) bool {
	return req.Match == "" || strings.Contains(strings.ToLower(text), strings.ToLower(req.Match))
}

func identity(who *admission.Caller, withPort bool) manageapi.Identity {
	id := manageapi.Identity{
		User: who.Principal, Client: fmt.Sprintf("%.128s", who.ClientName()), Address: who.Addr,
		Protocol: who.Protocol, Software: who.Software, TLS: who.Encrypted,
	}
	if !withPort && who.Host.IsValid() {
		id.Address = who.Host.String()
	}
	return id
}

// describe returns the text by which clients are matched and ordered.
func describe(id manageapi.Identity) string {
	return strings.Join([]string{id.User, id.Client, id.Address, id.Protocol, id.Software}, "\n")
}
