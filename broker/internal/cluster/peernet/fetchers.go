package peernet

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// A numbered fetcher's connection counts as broken once a response is late by two graces, if the node
	// has responded on other connections during the second. Together they equal the least failure timeout.
	grace = 500 * time.Millisecond
	// watchPause follows such a verdict. A link with a deep queue can look broken, and must get time to carry its load.
	watchPause = 30 * time.Second
)

// Fetch is CallBuf on the Replication channel, which has a connection for each req.Fetcher.
func (n *Network) Fetch(to wire.NodeID, req *peer.ReplicaFetchRequest, resp wire.Message, done func(*mem.Buf, error)) {
	l := n.fetcherLink(to, req.Fetcher)
	if l == nil {
		n.CallBuf(to, Replication, req, resp, done)
		return
	}
	c := newCall(req, resp, done)
	c.lateAfter = time.Duration(req.MaxWaitMillis)*time.Millisecond + grace
	l.enqueue(c)
}

// fetcherLink returns nil for fetcher 0, and after Close.
func (n *Network) fetcherLink(to wire.NodeID, number uint16) *link {
	r := n.remote(to)
	if r == nil || number == 0 {
		return nil
	}
	if l := r.fetcher(number); l != nil {
		return l
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := r.fetcher(number); l != nil || n.closed {
		return l
	}
	l := &link{fetcher: number}
	l.init(&n.config, r, Replication)
	r.links.Store(new(append(slices.Clip(r.all()), l)))
	return l
}

func (r *remote) fetcher(number uint16) *link {
	for _, l := range r.all()[channels:] {
		if l.fetcher == number {
			return l
		}
	}
	return nil
}

// A watch notices that a single connection to a node has stopped. Heartbeats cannot, since they have their own.
type watch struct {
	pausedUntil time.Duration // calls that start before are not watched
	checkedAt   time.Duration
	own, others uint64 // responses on this connection and on the node's others, as of checkedAt
}

// lateAt returns when the first call is late, or 0. The caller holds l.mu.
func (l *link) lateAt() (first time.Duration) {
	for _, c := range slices.Concat(l.sent, l.queued) {
		if c.lateAt != 0 && (first == 0 || c.lateAt < first) {
			first = c.lateAt
		}
	}
	return first
}

// checkAlone reports whether only this connection is broken, or else when to check again; 0: never.
// It does not judge a response that has begun to arrive, whose progress the reader may not see for seconds.
// The caller holds l.mu.
func (l *link) checkAlone(now time.Duration) (broken bool, next time.Duration) {
	w, late := &l.watch, l.lateAt()
	if late == 0 {
		return false, 0
	}
	if due := max(late, w.checkedAt+grace); now < due {
		return false, due
	}
	own, others := l.responses.Load(), uint64(0)
	for _, other := range l.remote.all() {
		if other != l {
			others += other.responses.Load()
		}
	}
	conn, ok := l.conn.(interface{ Receiving() bool })
	if w.checkedAt >= late && own == w.own && others > w.others && !(ok && conn.Receiving()) {
		w.pausedUntil = now + watchPause
		return true, 0
	}
	w.checkedAt, w.own, w.others = now, own, others
	return false, now + grace
}
