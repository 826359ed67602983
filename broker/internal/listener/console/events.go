package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	maxShownEvents = 100
	maxEventRounds = 16 // enough for all that a broker keeps, and an end if it never falls silent
)

// An EventPage holds a page of the events that match, newest first.
type EventPage struct {
	Events     []shownEvent `json:"events"`
	Total      int          `json:"total"`
	Incomplete bool         `json:"incomplete"` // a broker did not respond
}

type shownEvent struct {
	Node   wire.NodeID     `json:"node"`
	Seq    uint64          `json:"seq"`
	Time   time.Time       `json:"time"`
	Kind   string          `json:"kind"`
	Fields json.RawMessage `json:"fields"`
}

func (b *Broker) listEvents(q *Query) (any, error) {
	page, last := EventPage{Events: []shownEvent{}}, map[wire.NodeID]uint64{}
	for round, more := 0, true; more && round < maxEventRounds; round++ {
		req := new(wire.EventsRequest)
		for node, seq := range last {
			req.After = append(req.After, wire.EventCursor{Node: node, Seq: seq})
		}
		resp, err := q.ops.Serve(req)
		if err != nil {
			return nil, err
		}
		more = false
		for _, n := range resp.(*wire.EventsResponse).Nodes {
			page.Incomplete = page.Incomplete || n.Code != wire.CodeOK
			for line := range bytes.Lines(n.Lines) {
				e := shownEvent{Node: n.Node}
				if err := json.Unmarshal(line, &e); err != nil {
					return nil, wire.Errorf(wire.CodeInternal, "node %d sent a malformed event: %v", n.Node, err)
				}
				last[n.Node], more = e.Seq, true
				if q.finds(e.Kind, string(e.Fields)) {
					page.Events = append(page.Events, e)
				}
			}
		}
	}
	slices.SortFunc(page.Events, func(a, b shownEvent) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.Node, b.Node), cmp.Compare(b.Seq, a.Seq))
	})
	page.Total, page.Events = len(page.Events), pageOf(q, page.Events, maxShownEvents)
	return page, nil
}
