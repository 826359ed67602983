package fetch

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// A Lane is one of the sessions between a follower and a leader.
type Lane uint8

// The first two lanes have the values of repl.Lane, and a connection each.
const (
	LaneSync        Lane = iota
	LaneCatchUp          // the only one that is throttled
	LaneUnthrottled      // for catching up too, on the connection of LaneCatchUp
)

var lanes = []Lane{LaneSync, LaneCatchUp, LaneUnthrottled}

// A route names a fetcher by its leader, or a session by its follower.
type route struct {
	node wire.NodeID
	lane Lane
}

// Limits that both ends of a route observe.
const (
	maxFetchBytes  = 8 << 20         // of a response, unless one batch is larger
	maxPositions   = 10_000          // in a request, and results in a response
	sessionTimeout = 2 * time.Second // without a request
)
