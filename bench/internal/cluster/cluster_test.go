package cluster

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

func TestRestartsKeepTheirAddresses(t *testing.T) {
	var running atomic.Int32
	end := func() error { running.Add(-1); return nil }
	config := Config{Dir: t.TempDir(), Nodes: 3, Unchecked: true, Start: func(_, listen string, _ ...string) (*Process, error) {
		running.Add(1)
		return &Process{Addr: listen, Kill: end, Stop: end}, nil
	}}
	c, err := Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	addr := c.Process(2).Addr
	if err := errors.Join(c.Kill(2), c.Restart(2)); err != nil || c.Process(2).Addr != addr {
		t.Fatalf("node 2 moved from %s to %s: %v", addr, c.Process(2).Addr, err)
	}
	if err := errors.Join(c.Kill(3), c.Close()); err != nil || running.Load() != 0 {
		t.Fatalf("%d brokers run after Close: %v", running.Load(), err)
	}
	if peers, err := peerList(config.Dir, 3); err != nil || !slices.Contains(c.Args(1), peers) {
		t.Errorf("a second run gets the peers %s, the first had %v: %v", peers, c.Args(1), err)
	}
	if _, err := peerList(config.Dir, 5); err == nil {
		t.Error("the directory of three nodes was accepted for five")
	}
}

func TestFailedStartWaitsForNoQuorum(t *testing.T) {
	failure, quorum, stopped := errors.New("no space"), make(chan struct{}), make(chan struct{})
	_, err := Start(t.Context(), Config{Dir: t.TempDir(), Nodes: 2, Start: func(dir, _ string, _ ...string) (*Process, error) {
		if strings.HasSuffix(dir, "node-1") {
			return nil, failure
		}
		<-quorum
		return &Process{Stop: func() error { close(stopped); return nil }}, nil
	}})
	if !errors.Is(err, failure) {
		t.Fatal(err)
	}
	close(quorum)
	<-stopped // the late broker is not left running
}
