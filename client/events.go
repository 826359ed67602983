package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// An Event is something that happened on a broker. The kind "lost" stands for
// events that the broker no longer has.
type Event struct {
	Node   wire.NodeID                `json:"node"`
	Seq    uint64                     `json:"seq"` // counts per node
	Time   time.Time                  `json:"time"`
	Kind   string                     `json:"kind"`
	Fields map[string]json.RawMessage `json:"fields"`
}

// Events returns the next events of all live brokers, ordered by time, and the
// brokers that did not respond. after holds the last sequence number seen of
// each node and is advanced; pass an empty map at first.
func (c *Client) Events(ctx context.Context, after map[wire.NodeID]uint64) (events []Event, silent []wire.NodeID, _ error) {
	var req wire.EventsRequest
	var resp wire.EventsResponse
	for node, seq := range after {
		req.After = append(req.After, wire.EventCursor{Node: node, Seq: seq})
	}
	if err := c.askAny(ctx, &req, &resp); err != nil {
		return nil, nil, err
	}
	for _, n := range resp.Nodes {
		if n.Code != wire.CodeOK {
			silent = append(silent, n.Node)
		}
		for line := range bytes.Lines(n.Lines) {
			e := Event{Node: n.Node}
			if err := json.Unmarshal(line, &e); err != nil {
				return nil, nil, fmt.Errorf("%w event of node %d: %w", wire.ErrCorrupt, n.Node, err)
			}
			if n.Lost > 0 {
				events = append(events, Event{n.Node, e.Seq - 1, e.Time, "lost", map[string]json.RawMessage{"events": fmt.Append(nil, n.Lost)}})
				n.Lost = 0
			}
			if events = append(events, e); after != nil {
				after[n.Node] = e.Seq
			}
		}
	}
	slices.SortStableFunc(events, func(a, b Event) int { return a.Time.Compare(b.Time) })
	return events, silent, nil
}
