package node

import (
	"errors"
	"io"
	"testing"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var founders = []Peer{{1, "a:1"}, {2, "b:1"}, {3, "c:1"}}

// fakePeers responds for nodes that are "fresh", "member", "old" or "down".
type fakePeers map[wire.NodeID]string

func (p fakePeers) Call(to wire.NodeID, _ peernet.Channel, _, resp wire.Message, done func(error)) {
	var err error
	switch r := resp.(type) {
	case *peer.IntroduceResponse:
		if r.Fresh = p[to] != "member"; p[to] == "down" {
			err = wire.CodeTimeout
		}
	case *peer.BrokerHeartbeatResponse:
		if r.MaxLevel = uint16(coord.MaxLevel); p[to] == "old" {
			r.MaxLevel--
		}
	}
	done(err)
}

func TestFirstVoters(t *testing.T) {
	errWaits, env := errors.New("the start waits"), testEnv(nil)
	env.Yield = func() error { return errWaits }
	f := func(self wire.NodeID, peers fakePeers, voters int, want error) {
		t.Helper()
		c := &Config{ID: self, Founders: founders, Level: coord.MaxLevel}
		got, err := (&founder{config: c, control: newControl(env, true), net: peers, log: env.Log}).firstVoters()
		if len(got.Voters) != voters || err != want {
			t.Errorf("voters %v, error %v", got.Voters, err)
		}
	}

	f(1, fakePeers{2: "fresh", 3: "fresh"}, 3, nil)
	f(2, fakePeers{1: "fresh", 3: "fresh"}, 0, nil)     // only the lowest founds
	f(1, fakePeers{2: "down", 3: "member"}, 0, nil)     // it has lost its disk
	f(1, fakePeers{2: "fresh", 3: "down"}, 0, errWaits) // a majority is not enough
	f(1, fakePeers{2: "fresh", 3: "old"}, 0, errWaits)
}

func TestChooseCluster(t *testing.T) {
	empty, down := greeting{}, greeting{err: io.EOF}
	a, b := greeting{cluster: wire.UUID{1}}, greeting{cluster: wire.UUID{2}}
	f := func(name string, self wire.NodeID, want wire.UUID, wantWait bool, greetings ...greeting) {
		t.Helper()
		got, err := (&Config{ID: self, Founders: founders}).chooseCluster(greetings)
		if got != want || wire.CodeOf(err).Retriable() != wantWait {
			t.Errorf("%s: got %v, %v; want %v, waiting: %v", name, got, err, want, wantWait)
		}
	}

	f("the lowest founder draws", 1, wire.UUID{}, false, empty, empty)
	f("the others wait for it", 2, wire.UUID{}, true, empty, empty)
	f("a silent node may be a member", 1, wire.UUID{}, true, empty, down)
	f("one member is enough", 1, a.cluster, false, down, a)
	f("two clusters", 3, wire.UUID{}, true, a, b)
}

func TestOnlyAnUnreachableSeedIsRetried(t *testing.T) {
	c := &Config{ID: 4}
	f := func(seed wire.NodeID, outcome error, retried bool) {
		t.Helper()
		if err := c.checkSeed(seed, outcome); err == nil || wire.CodeOf(err).Retriable() != retried {
			t.Errorf("error %v", err)
		}
	}

	f(1, io.EOF, true)
	f(1, wire.CodeUnsupported, false) // a client port
	f(4, nil, false)
}
