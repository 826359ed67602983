package rpc

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestAbandonedRequestsAreNotStarted(t *testing.T) {
	f := func(holdOff time.Duration, maxInFlight int, acks int8, want int32) {
		synctest.Test(t, func(t *testing.T) {
			var started atomic.Int32
			b := newBed(t, handlerFunc(func(c *Call) {
				started.Add(1)
				c.HoldOff(holdOff)
				time.AfterFunc(time.Second, c.NoReply)
			}), func(s *Server) { s.MaxInFlight = maxInFlight })
			p := b.helloPeer()
			p.send(slices.Repeat(requestFrame(wire.APIProduce, 0, 2, &wire.ProduceRequest{Acks: acks, Batches: []wire.Batch{make([]byte, wire.HeaderSize)}}), 3))
			time.Sleep(time.Millisecond)
			p.Close()
			time.Sleep(time.Minute)
			if got := started.Load(); got != want {
				t.Errorf("hold-off %v, %d in flight, acks=%d: %d requests started, want %d", holdOff, maxInFlight, acks, got, want)
			}
		})
	}
	f(time.Second, 100, wire.AcksAll, 1)
	f(0, 1, wire.AcksAll, 1)
	f(time.Second, 100, wire.AcksNone, 3)
	f(0, 1, wire.AcksNone, 3)
}
