package fetch

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// A Lane is one of the two connections from a follower to a leader; see repl.Lane.
type Lane uint8

// The lanes, with the values of repl.Lane.
const (
	LaneSync Lane = iota
	LaneCatchUp
)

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
