package repl

import (
	"math/rand/v2"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

func TestOneRequestPerRound(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	c.requests, c.empty = 0, 0
	for range 10 {
		c.isolate(1)
		c.write(1, acksAll, 20) // two use up the credits, and the others share one round
		c.heal()
		c.run(0)
	}
	c.want("requests of two followers, empty responses", []int{c.requests, c.empty}, "[60 0]")
}

func TestAckTakesOneRoundTrip(t *testing.T) {
	const roundTrip = 4
	longest := func(version0 bool) (ms int) {
		c := newDelayedCluster(t, Settings{}, roundTrip/2)
		c.version0 = version0
		for i := range 100 {
			sent := c.ms
			c.nodes[1].p.Submit([]Write{{Acks: acksAll, Batch: testBatch(c, 0, 0, 1, 100, "v"), Done: func(storage.Appended, error) {
				if i >= 50 {
					ms = max(ms, c.ms-sent)
				}
			}}})
			c.run(1)
		}
		return ms
	}
	if old, now := longest(true), longest(false); now != roundTrip || old <= now {
		t.Errorf("the longest ack took %d ms with credits and %d ms without; the round trip is %d ms", now, old, roundTrip)
	}
}

// TestResultsSentAhead disturbs a full window in every way that a follower can see.
func TestResultsSentAhead(t *testing.T) {
	ahead := 0
	for seed := range testenv.Cases(uint64(60)) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		c := newDelayedCluster(t, Settings{Flush: []FlushMode{Async, Sync}[seed%2], Log: smallSegments.Log}, 2)
		c.tamper = func(resp *wire.ReplicaFetchResponse) {
			for i := range resp.Results {
				r := &resp.Results[i]
				if r.Code == wire.CodeOK && r.Offset > 0 {
					ahead++
				}
				switch n := rnd.IntN(100); {
				case n == 0:
					r.Code, r.Data = wire.CodeDiskSlow, nil
				case n < 3 && len(r.Data) > 0:
					r.Data[len(r.Data)-1]++
				}
			}
		}
		for range 200 {
			c.write(c.state.Leader, acksAll, rnd.IntN(3))
			switch n, m := rnd.IntN(100), c.messages; {
			case n < 10 && len(m) > 1: // swapped requests also end their session
				i, j := rnd.IntN(len(m)), rnd.IntN(len(m))
				m[i], m[j] = m[j], m[i]
			case n == 10:
				next := c.state.Leader%3 + 1
				c.elect(next, next%3+1, c.state.Leader)
			}
			c.run(1)
		}
		c.tamper = nil
		c.converge()
	}
	if ahead == 0 {
		t.Fatal("no result was sent ahead")
	}
}
