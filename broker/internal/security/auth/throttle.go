package auth

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const throttleSlots = 1 << 12

// A throttle limits failed logins for each pair of source and user, each
// source, and each user. The last does not apply to a source from which the
// user has logged in, so guessing cannot lock a user out.
//
// Keys hash into fixed tables, which bounds the memory.
type throttle struct {
	seed wire.UUID

	mu                    sync.Mutex
	pairs, sources, users [throttleSlots]*mem.Bucket
	succeeded             [throttleSlots]uint64 // hashes of pairs
}

// Source returns the address that limits on a remote host:port apply to.
func Source(addr string) netip.Addr {
	remote, _ := netip.ParseAddrPort(addr)
	source := remote.Addr().Unmap()
	if network, err := source.Prefix(64); err == nil { // one IPv6 host has a whole network
		return network.Addr()
	}
	return source
}

func (t *throttle) hash(source netip.Addr, user string) uint64 {
	h := fnv.New64a()
	fmt.Fprint(h, t.seed, source, user)
	return h.Sum64() ^ h.Sum64()>>32
}

func (t *throttle) buckets(source netip.Addr, user string) []*mem.Bucket {
	get := func(table *[throttleSlots]*mem.Bucket, hash uint64, rate int64) *mem.Bucket {
		slot := &table[hash%throttleSlots]
		if *slot == nil {
			*slot = mem.NewBucket(rate, 5*rate)
		}
		return *slot
	}
	pair := t.hash(source, user)
	t.mu.Lock()
	defer t.mu.Unlock()
	all := []*mem.Bucket{get(&t.pairs, pair, 1), get(&t.sources, t.hash(source, ""), 10)}
	if t.succeeded[pair%throttleSlots] != pair {
		all = append(all, get(&t.users, t.hash(netip.Addr{}, user), 10))
	}
	return all
}

// attempt calls verify, unless there were too many failures; then it returns how long to wait.
func (t *throttle) attempt(source netip.Addr, user string, now mem.Now, verify func() bool) (ok bool, wait time.Duration) {
	buckets := t.buckets(source, user)
	for _, b := range buckets {
		wait = max(wait, b.Wait(now))
	}
	if wait > 0 {
		return false, wait
	}
	if !verify() {
		for _, b := range buckets {
			b.Take(now, 1)
		}
		return false, 0
	}
	pair := t.hash(source, user)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.succeeded[pair%throttleSlots] = pair
	return true, 0
}
