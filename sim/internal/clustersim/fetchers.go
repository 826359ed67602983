package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire/peer"
)

// drawFetchers returns a broker's replica-fetchers: one to four sessions with each leader.
func (inj *injector) drawFetchers() int { return 1 + inj.c.Rand("fetchers").IntN(4) }

// noteFetch checks that a connection carries one fetcher's requests.
func (k *conn) noteFetch(r *peer.ReplicaFetchRequest) {
	c := k.up.c
	if k.fetches && k.fetcher != r.Fetcher {
		c.Violate("node %d sent a request of fetcher %d on the wrong connection to node %d", k.up.from, r.Fetcher, k.up.to)
	}
	k.fetches, k.fetcher = true, r.Fetcher
}

// Receiving is rpc.Conn.Receiving. A response of several packets counts as begun while it is on its way.
func (k *conn) Receiving() bool {
	const packetBytes = 1500
	p := &k.down
	return len(p.queue) > 0 && p.queue[0].bytes > packetBytes && p.c.Now.Mono >= p.stalledUntil
}

// fetchConns returns the open connections on which followers fetch from p.
func (p *process) fetchConns() []*conn {
	return slices.DeleteFunc(slices.Clone(p.conns), func(k *conn) bool { return !k.fetches || k.closed || k.owner.dead })
}

// changeFetchers moves partitions between a follower's sessions.
func (inj *injector) changeFetchers(n *node) bool {
	if !n.serving() || n.process.paused {
		return false
	}
	fetchers := inj.drawFetchers()
	inj.c.Note("fetchers", int64(n.id), int64(fetchers))
	n.process.b.Set().SetFetchers(fetchers)
	n.process.wake()
	return true
}

// stallFetcher delays one direction of a single connection, while all others between the two brokers work.
func (inj *injector) stallFetcher(n *node) bool {
	c, conns := inj.c, n.process.fetchConns()
	if len(conns) == 0 {
		return false
	}
	k, d := conns[c.Rand("stalled fetcher").IntN(len(conns))], inj.faultLength()
	c.losses.disturb(k.up.from, d)
	c.losses.disturb(k.up.to, d)
	c.net.stall([]*pipe{&k.up, &k.down}[c.Rand("stalled fetcher").IntN(2)], d)
	return true
}

// stall keeps p from delivering for d.
func (nw *network) stall(p *pipe, d time.Duration) {
	nw.c.Note("stall", int64(p.from), int64(p.to), d.Milliseconds())
	p.stalledUntil = max(p.stalledUntil, nw.c.Now.Mono+d)
	nw.cutsEnd = max(nw.cutsEnd, p.stalledUntil)
	nw.c.After(d, nw.resumeNetwork)
}
