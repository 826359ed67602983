package admin

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// ThrottleTable is the metadata table of the throttles for moves.
const ThrottleTable = "cluster"

const minThrottle, maxThrottle = 1000, 1 << 40

// A ThrottleKind is a limit on the bytes per second that moves copy. Each can be set for
// one broker, or with NoNode for all. Its item in ThrottleTable is
//
//	| rate in force i64, 0: none | rate as given i64, if that differs |
type ThrottleKind string

// The kinds of throttles.
const (
	MoveThrottle   ThrottleKind = "move.throttle"        // what a broker receives; the default of DirThrottle
	DirThrottle    ThrottleKind = "move.throttle.dirs"   // between a broker's directories
	SenderThrottle ThrottleKind = "move.throttle.sender" // stored for Kafka's tools; no effect
)

func (k ThrottleKind) key(node wire.NodeID) string {
	if node == wire.NoNode {
		return string(k)
	}
	return fmt.Sprintf("%s/%d", k, node)
}

func (k ThrottleKind) stored(image *coord.Image, node wire.NodeID) int64 {
	item, _ := image.Get(ThrottleTable, k.key(node))
	return wire.NewReader(item.Value).I64()
}

// Rate returns the limit in force on a broker, or 0 for none.
func (k ThrottleKind) Rate(image *coord.Image, node wire.NodeID) int64 {
	return cmp.Or(k.stored(image, node), k.stored(image, wire.NoNode), MoveThrottle.stored(image, node), Throttle(image))
}

// Given returns the rate that was passed to Set, if any.
func (k ThrottleKind) Given(image *coord.Image, node wire.NodeID) (int64, bool) {
	item, _ := image.Get(ThrottleTable, k.key(node))
	return wire.NewReader(item.Value[max(0, len(item.Value)-8):]).I64(), k.stored(image, node) != 0
}

// Set returns the write that sets a throttle to the nearest possible rate.
func (k ThrottleKind) Set(node wire.NodeID, rate int64) coord.Op {
	inForce := min(max(rate, minThrottle), maxThrottle)
	op := coord.Op{Table: ThrottleTable, Key: k.key(node), Value: wire.Append64(nil, inForce)}
	if rate != inForce {
		op.Value = wire.Append64(op.Value, rate)
	}
	return op
}

// Clear returns the write that removes a throttle.
func (k ThrottleKind) Clear(node wire.NodeID) coord.Op {
	return coord.Op{Table: ThrottleTable, Key: k.key(node), Delete: true}
}

// Throttle returns the MoveThrottle of brokers without their own, or 0 for no limit.
func Throttle(image *coord.Image) int64 { return MoveThrottle.stored(image, wire.NoNode) }

// nodeThrottles lists the brokers whose limits differ from Throttle.
func nodeThrottles(image *coord.Image) (all []wire.NodeThrottle) {
	for _, b := range image.Brokers() {
		t := wire.NodeThrottle{Node: b.Node, Moves: MoveThrottle.Rate(image, b.Node), DirMoves: DirThrottle.Rate(image, b.Node)}
		if t.Moves != Throttle(image) || t.DirMoves != t.Moves {
			all = append(all, t)
		}
	}
	return all
}

// setThrottle sets the one rate for all moves of a broker, or with NoNode of the cluster.
func setThrottle(request wire.UUID, node wire.NodeID, rate int64) (coord.Command, error) {
	op := MoveThrottle.Set(node, rate)
	if rate == 0 {
		op = MoveThrottle.Clear(node)
	} else if rate < minThrottle || rate > maxThrottle {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "a throttle of %d bytes per second; it takes 1kB to 1TiB, or none", rate)
	}
	return coord.Put{Request: request, Ops: []coord.Op{op, DirThrottle.Clear(node)}}, nil
}

// Arrivals counts the replicas that moves are adding to one broker.
type Arrivals struct {
	Node  wire.NodeID
	seen  *coord.Image
	count atomic.Int64
}

// Update takes each new image, from one goroutine at a time, and returns the
// broker's catch-up limit. There is none without a move, so a forgotten throttle
// does not slow the catching up after a restart.
func (a *Arrivals) Update(image *coord.Image) (rate int64) {
	for c := range image.Changes(a.seen) {
		a.count.Add(a.adds(c.New) - a.adds(c.Old))
	}
	if a.seen = image; a.Count() == 0 {
		return 0
	}
	return MoveThrottle.Rate(image, a.Node)
}

// Count returns the number of replicas being added. Any goroutine may call it.
func (a *Arrivals) Count() int64 { return a.count.Load() }

func (a *Arrivals) adds(p *coord.Partition) int64 {
	if p != nil && slices.Contains(p.Adding, a.Node) {
		return 1
	}
	return 0
}
