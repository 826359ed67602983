package admin

import (
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	settingsTable = "cluster"
	throttleKey   = "move.throttle"

	minThrottle, maxThrottle = 1000, 1 << 40
)

// Throttle returns the bytes per second that a broker may copy for moves, or 0
// for no limit.
func Throttle(image *coord.Image) int64 {
	if item, ok := image.Get(settingsTable, throttleKey); ok {
		return wire.NewReader(item.Value).I64()
	}
	return 0
}

func setThrottle(request wire.UUID, rate int64) (coord.Command, error) {
	if rate != 0 && (rate < minThrottle || rate > maxThrottle) {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "a throttle of %d bytes per second; it takes 1kB to 1TiB, or none", rate)
	}
	return coord.Put{Request: request, Ops: []coord.Op{{Table: settingsTable, Key: throttleKey, Value: wire.Append64(nil, rate)}}}, nil
}

// Arrivals counts the replicas that moves are adding to one broker.
type Arrivals struct {
	Node  wire.NodeID
	seen  *coord.Image
	count atomic.Int64
}

// Update takes each new image, from one goroutine at a time, and returns the
// broker's catch-up limit. There is none without a move, so a forgotten throttle
// does not slow the recovery from a failure.
func (a *Arrivals) Update(image *coord.Image) (rate int64) {
	for c := range image.Changes(a.seen) {
		a.count.Add(a.adds(c.New) - a.adds(c.Old))
	}
	if a.seen = image; a.Count() == 0 {
		return 0
	}
	return Throttle(image)
}

// Count returns the number of replicas being added. Any goroutine may call it.
func (a *Arrivals) Count() int64 { return a.count.Load() }

func (a *Arrivals) adds(p *coord.Partition) int64 {
	if p != nil && slices.Contains(p.Adding, a.Node) {
		return 1
	}
	return 0
}
