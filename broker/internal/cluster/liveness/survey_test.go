package liveness

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// voterOf returns the view of a voter among brokers whose links have the given delays.
func voterOf(size wire.NodeID, delay func() time.Duration) *view {
	v := &view{self: 1, voters: []wire.NodeID{1}, comparesDelays: true}
	for from := range size {
		s := newSession(&coord.Broker{Registration: coord.Registration{Node: from}, Epoch: 1}, 1)
		for to := range size {
			if to != from {
				s.report.Delays.Peers = append(s.report.Delays.Peers, peer.PeerDelay{Node: to, RoundTrip: delayOf(delay()), Copy: delayOf(delay())})
			}
		}
		v.sessions = append(v.sessions, s)
	}
	return v
}

func TestSurveyLeavesOutTheSuspect(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		v := voterOf(2+wire.NodeID(seed%6), func() time.Duration { return time.Duration(random.IntN(5)) * 20 * ms })
		v.sessions[0].slow.demoted = seed%5 == 0
		shared := &survey{brokers: v.peersOf(nil)}
		for _, suspect := range v.sessions {
			figures := func(y *survey) string {
				all := fmt.Sprintln(y.medians(suspect))
				for _, p := range v.peersOf(suspect) {
					all += fmt.Sprintln(y.slowestFollower(p, suspect), y.congested(p, suspect, 40*ms))
				}
				return all
			}
			if got, want := figures(shared), figures(&survey{brokers: v.peersOf(suspect)}); got != want {
				t.Fatalf("seed %d, node %d: got\n%swant\n%s", seed, suspect.Node, got, want)
			}
		}
	}
}

// BenchmarkComparison measures one round while every link is slow.
func BenchmarkComparison(b *testing.B) {
	for _, size := range []wire.NodeID{40, 300} {
		v := voterOf(size, func() time.Duration { return 100*ms + rand.N(100*ms) })
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				v.judgeSpeeds(new(model), compareTicks)
			}
		})
	}
}
