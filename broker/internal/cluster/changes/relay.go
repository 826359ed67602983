package changes

import (
	"sync"
	"time"

	"github.com/teralog/teralog/wire/peer"
)

const (
	// minBrokersToRelay is the least cluster in which a relay saves requests.
	minBrokersToRelay = 5
	// relayGap is the least time between the starts of two rounds.
	relayGap = 150 * time.Millisecond
	// maxRelayed bounds the requests that wait for a round.
	maxRelayed = 4096
)

// A relay finds the positions of all feeds for many cursors at once. A request waits for a round
// that begins after it has arrived, so it learns of every change that it would have found itself.
type relay struct {
	cursor *Cursor // belongs to the running round

	mu      sync.Mutex
	waiting []func(*peer.ChangesResponse)
	running bool          // a round is, or its timer is set
	nextAt  time.Duration // no round begins before
}

func (r *relay) serve(done func(*peer.ChangesResponse)) {
	r.mu.Lock()
	full := len(r.waiting) >= maxRelayed
	if !full {
		r.waiting = append(r.waiting, done)
	}
	r.mu.Unlock()
	if full {
		done(new(peer.ChangesResponse))
	}
	r.maybeSchedule()
}

func (r *relay) maybeSchedule() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.running && len(r.waiting) > 0 {
		r.running = true
		r.cursor.config.Wheel.At(r.nextAt, r.round)
	}
}

func (r *relay) round() {
	c := r.cursor
	r.mu.Lock()
	waiting := r.waiting
	r.waiting, r.nextAt = nil, c.config.Now().Mono+relayGap
	r.mu.Unlock()
	brokers := sources(c.config.Image())
	c.askAll(brokers, nil, func(found Topics) {
		resp := new(peer.ChangesResponse)
		if !found.All {
			for _, node := range brokers {
				resp.Feeds = append(resp.Feeds, c.positions[node])
			}
		}
		for _, done := range waiting {
			done(resp)
		}
		r.mu.Lock()
		r.running = false
		r.mu.Unlock()
		r.maybeSchedule()
	})
}
