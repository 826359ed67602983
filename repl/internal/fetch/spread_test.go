package fetch

import (
	"fmt"
	"slices"
	"testing"

	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/wire"
)

func TestFetchersPerDisk(t *testing.T) {
	f := func(s Sizing, disks, n int) {
		t.Helper()
		want(t, fmt.Sprint(s, " with ", disks, " disks"), s.perDisk(disks), n)
	}

	f(Sizing{Cores: 2, Peers: 2}, 1, 1)
	f(Sizing{Cores: 4, Peers: 2}, 1, 1)
	f(Sizing{Cores: 8, Peers: 2}, 1, 2)
	f(Sizing{Cores: 32, Peers: 2}, 1, 8)
	f(Sizing{Cores: 32, Peers: 2}, 4, 2)
	f(Sizing{Cores: 32, Peers: 16}, 1, 1)
	f(Sizing{Cores: 32, Peers: 2, Others: 9}, 1, 8) // a small pool in a large cluster
	f(Sizing{Cores: 256, Peers: 2}, 1, maxPerDisk)
	f(Sizing{Cores: 2, Peers: 2, PerDisk: 5}, 2, 5)
	f(Sizing{Cores: 32, Peers: 39}, 6, 1)
	f(Sizing{Cores: 32, Peers: 39}, 7, 0) // the disks share one
	f(Sizing{Peers: 2, PerDisk: 5}, 2, 0) // the transport has one connection
}

func TestFetchersAreBounded(t *testing.T) {
	for brokers := 2; brokers <= 300; brokers++ {
		for disks := 1; disks <= 24; disks++ {
			for _, s := range []Sizing{{Cores: 512, Peers: brokers - 1}, {Cores: 1, Peers: 1, Others: brokers - 2, PerDisk: 99}} {
				if all := s.perDisk(disks) * disks * (brokers - 1); all > maxFetchers {
					t.Fatalf("%+v with %d disks has %d fetchers", s, disks, all)
				}
			}
		}
	}
}

func TestPartitionsOfOneLeaderSpreadEvenly(t *testing.T) {
	const perFetcher = 20
	for brokers := 1; brokers <= 7; brokers++ {
		for n := 2; n <= maxPerDisk; n++ {
			counts := make([]int, n)
			for i := range n * perFetcher {
				counts[bucket(wire.PartitionID{Topic: wire.TopicID(n), Partition: int32(i * brokers)}, n)]++
			}
			if slices.Max(counts) > perFetcher*5/4 {
				t.Errorf("every %d-th partition: %v", brokers, counts)
			}
		}
	}
}

func TestSmallTopicStaysInOneSession(t *testing.T) {
	f := func(perDisk, partitions, sessions int) {
		t.Helper()
		s, used := spread{Sizing: Sizing{Cores: 32, Peers: 2, PerDisk: perDisk}, disks: []*disk.Monitor{{}}}, map[route]bool{}
		for i := 0; i < partitions; i += 3 {
			used[s.route(1, LaneSync, wire.PartitionID{Topic: 7, Partition: int32(i)}, s.disks[0])] = true
		}
		want(t, "sessions", len(used), sessions)
	}

	f(0, 48, 1)
	f(0, 96, 2)
	f(0, 384, 8)
	f(8, 48, 8)
}

func TestFetcherParksOnlyWithItsSiblings(t *testing.T) {
	p := newPair(t)
	c := p.cursor.client
	c.SetParking(true)
	p.server.SetParking(true)
	sibling := c.fetcherFor(route{1, LaneSync, 5})
	p.report(1)
	for _, rests := range []bool{false, true} {
		sibling.busy.Store(!rests)
		for range parkAfter + 3 {
			p.run(fetchWait)
		}
		want(t, "active", c.Active(1), !rests)
	}
}

func TestNumberedFetcherServesOneDisk(t *testing.T) {
	disks, owner := []*disk.Monitor{{}, {}, {}}, map[uint16]*disk.Monitor{}
	for perDisk := 1; perDisk <= maxPerDisk; perDisk++ {
		for n := 2; n <= len(disks); n++ {
			s := spread{Sizing: Sizing{Cores: 1, PerDisk: perDisk}, disks: disks[:n]}
			for i := range 200 {
				id, d := wire.PartitionID{Partition: int32(i)}, disks[i%n]
				number := s.route(1, LaneSync, id, d).number
				if number == 0 || owner[number] != nil && owner[number] != d {
					t.Fatalf("fetcher %d serves several disks", number)
				}
				owner[number] = d
				want(t, "fetcher for catching up", s.route(1, LaneCatchUp, id, d).number, 0)
			}
		}
	}
}

// Poll reports the last position again, as an event loop would.
func (p *pair) Poll() {
	if p.cursor.Started() {
		p.report(p.cursor.reported.End)
	}
}

func (p *pair) resize(perDisk int) {
	p.cursor.client.Resize(func(s *Sizing) { s.Cores, s.PerDisk = 1, perDisk })
}

// sessions returns the numbers of the leader's sessions that have the partition.
func (p *pair) sessions() (numbers []uint16) {
	for _, f := range p.source.all() {
		numbers = append(numbers, f.session.number)
	}
	return numbers
}

func TestIdlePartitionChangesItsSession(t *testing.T) {
	p := newPair(t)
	p.complete = true
	p.report(1)
	p.run(0)
	p.resize(maxPerDisk)
	p.run(0)
	numbered := p.cursor.fetcher.Load().number
	want(t, "sessions during the change", p.sessions(), []uint16{0, numbered})
	p.produce() // both send the record
	want(t, "results", p.results, "[OK]")
	p.run(fetchWait)
	want(t, "sessions", p.sessions(), []uint16{numbered})
	want(t, "fetchers", p.cursor.client.Fetchers(), 1)
}

func TestOneSilentFetcherMakesItsLeaderSilent(t *testing.T) {
	p := newPair(t)
	p.Pass(fetchWait)
	c := p.cursor.client
	for number := range uint16(4) {
		c.fetcherFor(route{1, LaneSync, number})
	}
	for _, f := range c.allFetchers()[1:3] {
		f.failed(0, 2*slowFetch, wire.ErrConnLost)
		f.holds++ // no probe ends the silence
	}
	p.run(sessionTimeout)
	want(t, "silent leaders", c.SilentLeaders(), "[1]")
}

func TestAbandonedPositionStaysAway(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.run(0)
	p.cursor.Abandon()
	p.run(fetchWait)
	want(t, "fetched", p.source.Fetched(), false)
	p.report(2) // the event loop was only slow
	p.run(fetchWait)
	want(t, "fetched", p.server.FetchedBy(logtest.Name.ID, 2, 0), false)
}
