package tenants

import "time"

const (
	// The first reading waits this long for the partitions and delay shards to load.
	loadTimeout = 10 * time.Second
	// The brokers' shares add up to at least this fraction of the limit, or it would never be reached.
	minShareDivisor = 100
	// Retries and dead letters may pass the limit by this fraction, so that a handler can go on reading.
	reserveDivisor = 20
)

// A verdict is a gate's decision.
type verdict uint8

const (
	admitted verdict = iota
	unmeasured
	slowed
	full
)

// A reading is what a round has found.
type reading struct {
	used    int64 // bytes
	topics  int
	partial bool  // some part has never been measured
	brokers int64 // that may admit writes; 0: no round has ended
	silent  int64 // of them, those that did not respond
}

// A gate admits one broker's writes for one tenant. It has no lock and no clock.
type gate struct {
	reading
	limit   int64
	agreed  int64 // the lowest of used since all brokers last responded
	charged int64 // bytes, ever
	covered int64 // the part of charged that reading includes

	loadedBy time.Duration // when a partial reading will do as the first
}

func (g *gate) update(r reading, covered int64, now time.Duration) {
	if g.loadedBy == 0 {
		g.loadedBy = now + loadTimeout
	}
	if g.brokers == 0 && r.partial && now < g.loadedBy {
		return
	}
	if r.silent == 0 || g.brokers == 0 || r.used < g.agreed {
		g.agreed = r.used
	}
	g.reading, g.covered = r, covered
}

// check decides on the next batch, whatever its size. retries says that its producer will learn
// of a refusal.
func (g *gate) check(reserve, retries bool) verdict {
	limit, unseen := g.limit, g.charged-g.covered
	if reserve {
		limit += limit / reserveDivisor
	}
	left := limit - g.used - (g.used-g.agreed)*g.silent
	switch {
	case g.brokers == 0 && (retries || unseen > limit/minShareDivisor):
		return unmeasured
	case g.used >= limit:
		return full
	case left <= 0:
		return unmeasured
	case unseen*g.brokers > max(left/2, limit/minShareDivisor): // half, since the brokers' rounds overlap
		return slowed
	}
	return admitted
}
