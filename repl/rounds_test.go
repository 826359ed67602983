package repl

import (
	"math/rand/v2"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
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

// longestAck writes every millisecond for d, and returns the longest wait in the last quarter, in ms.
func (c *cluster) longestAck(d int) (ms int) {
	for i := range d {
		sent := c.ms
		c.nodes[1].p.Submit([]Write{{Acks: acksAll, Batch: testBatch(c, 0, 0, 1, 100, "v"), Done: func(storage.Appended, error) {
			if i >= d*3/4 {
				ms = max(ms, c.ms-sent)
			}
		}}})
		c.run(1)
	}
	for range 8 * c.delay {
		c.run(1)
	}
	return ms
}

func TestAckTakesOneRoundTrip(t *testing.T) {
	f := func(roundTrip, slack int) {
		t.Helper()
		c := newDelayedCluster(t, Settings{}, roundTrip/2)
		if got := c.longestAck(25 * roundTrip); got > roundTrip+slack {
			t.Errorf("the longest ack took %d ms; the round trip is %d ms", got, roundTrip)
		}
	}
	f(4, 0)
	f(30, 1)
	f(60, 1)
}

func TestWindowFollowsTheLink(t *testing.T) {
	c := newDelayedCluster(t, Settings{}, 5)
	c.longestAck(100)
	for _, c.delay = range []int{12, 21} {
		c.run(2000)
		if got := c.longestAck(60 * c.delay); got > 2*c.delay+1 {
			t.Errorf("an ack took %d ms after the round trip rose to %d ms", got, 2*c.delay)
		}
	}
	c.run(1000)
	c.requests = 0
	c.run(1000)
	if c.requests > 8 {
		t.Errorf("two idle followers sent %d requests in a second", c.requests)
	}
}

// TestResultsSentAhead disturbs a full window in every way that a follower can see.
func TestResultsSentAhead(t *testing.T) {
	ahead := 0
	for seed := range testenv.Cases(uint64(60)) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		c := newDelayedCluster(t, Settings{Flush: []FlushMode{Async, Sync}[seed%2], Log: smallSegments.Log}, []int{2, 2, 6}[seed%3])
		c.tamper = func(resp *peer.ReplicaFetchResponse) {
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
