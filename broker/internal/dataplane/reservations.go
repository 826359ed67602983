package dataplane

import (
	"sync"

	"github.com/teralog/teralog/mem"
)

// MaxUnreservedBytes is how much a worker may decompress for a request without a Reservation.
const MaxUnreservedBytes = 1 << 20

// maxWaitingReservations bounds the requests that wait for a Reservation.
const maxWaitingReservations = 1 << 14

// A Reservation is the part of Plane.Memory into which a request's records may expand.
// The zero value is empty. It belongs to one goroutine at a time.
type Reservation struct {
	from    *reservations
	bytes   int64
	charged bool // to the budget; see reservations
	granted func()
}

// reservations grants memory in the order of the requests, so that none waits for a later one of its Stream.
//
// All of them together get half of the budget, which leaves the rest to admit requests. One is
// granted even if the budget is spent, because the waiting requests themselves may have spent it.
type reservations struct {
	budget *mem.Budget

	mu      sync.Mutex
	held    int64
	waiting []*Reservation // oldest first
}

// Reserve fills the empty r with bytes > 0, and then calls granted, which must not block. That
// happens during this call, or when earlier requests have returned enough. After an error it does neither.
func (d *Plane) Reserve(r *Reservation, bytes int64, granted func()) error {
	rs := &d.reservations
	rs.mu.Lock()
	if len(rs.waiting) >= maxWaitingReservations {
		rs.mu.Unlock()
		return errMemory
	}
	*r = Reservation{from: rs, bytes: bytes, granted: granted}
	rs.waiting = append(rs.waiting, r)
	rs.mu.Unlock()
	rs.grant()
	return nil
}

// grant serves the waiting requests that fit.
func (rs *reservations) grant() {
	for granted := rs.next(); granted != nil; granted = rs.next() {
		granted()
	}
}

// next takes the memory for the oldest waiting request and returns its callback, or returns nil.
func (rs *reservations) next() func() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if len(rs.waiting) == 0 {
		return nil
	}
	r, alone := rs.waiting[0], rs.held == 0
	r.charged = (alone || rs.held+r.bytes <= rs.budget.Max()/2) && rs.budget.TryTake(r.bytes)
	if !r.charged && !alone {
		return nil
	}
	rs.held += r.bytes
	rs.waiting[0], rs.waiting = nil, rs.waiting[1:]
	return r.granted
}

// Release returns the memory of r, which is granted or empty.
func (r *Reservation) Release() { r.shrink(0) }

// shrink returns what r holds beyond bytes.
func (r *Reservation) shrink(bytes int64) {
	rs, surplus := r.from, r.bytes-bytes
	if surplus <= 0 {
		return
	}
	r.bytes = bytes
	if r.charged {
		rs.budget.Give(surplus)
	}
	rs.mu.Lock()
	rs.held -= surplus
	rs.mu.Unlock()
	rs.grant()
}
