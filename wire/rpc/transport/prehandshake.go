package transport

import (
	"errors"
	"net"
	"net/netip"
	"time"
)

// The refusals of PreHandshake.Admit.
var (
	ErrTooMany           = errors.New("too many connections before the handshake")
	ErrTooManyFromSource = errors.New("too many connections from this source before the handshake")
)

const (
	burstTime  = time.Second // how long a source may exceed its limit
	burstShare = 4           // meanwhile it may have 1/burstShare of the total
)

// PreHandshake counts the connections that have not completed Hello and any login.
// Each costs memory and a goroutine, and is known only by its source.
//
// When thousands of clients behind one address reconnect, many have sent a Hello that
// is not read yet. So a source may burst above its limit for a short time.
//
// It is not safe for concurrent use.
type PreHandshake struct {
	maxTotal, maxPerSource int

	total   int
	sources map[netip.Addr]source // only those with connections
}

type source struct {
	conns     int
	fullSince time.Duration // when conns reached maxPerSource; 0 while it is below
}

// NewPreHandshake returns an empty count with the given limits.
func NewPreHandshake(maxTotal, maxPerSource int) *PreHandshake {
	return &PreHandshake{maxTotal: maxTotal, maxPerSource: maxPerSource, sources: map[netip.Addr]source{}}
}

// Len returns the number of connections counted.
func (p *PreHandshake) Len() int { return p.total }

// Admit counts a new connection or refuses it. now is monotonic and above 0. Only the
// total limit applies to the zero address.
func (p *PreHandshake) Admit(from netip.Addr, now time.Duration) error {
	s := p.sources[from]
	switch {
	case p.total >= p.maxTotal:
		return ErrTooMany
	case !from.IsValid():
	case s.conns >= max(p.maxTotal/burstShare, p.maxPerSource), s.fullSince > 0 && now-s.fullSince >= burstTime:
		return ErrTooManyFromSource
	}
	p.total++
	s.conns++
	if s.conns == p.maxPerSource {
		s.fullSince = now
	}
	p.sources[from] = s
	return nil
}

// Remove stops counting an admitted connection, after its handshake or its end.
func (p *PreHandshake) Remove(from netip.Addr) {
	p.total--
	s := p.sources[from]
	s.conns--
	if s.conns == 0 {
		delete(p.sources, from)
		return
	}
	if s.conns < p.maxPerSource {
		s.fullSince = 0
	}
	p.sources[from] = s
}

// SourceOf returns the source of a connection: its IPv4 address, or its IPv6 /64,
// since one host can use all of those. It is zero if addr is not an IP address.
func SourceOf(addr net.Addr) netip.Addr {
	if addr == nil {
		return netip.Addr{}
	}
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return netip.Addr{}
	}
	ip := at.Addr().Unmap().WithZone("")
	if ip.Is6() {
		network, _ := ip.Prefix(64)
		ip = network.Addr()
	}
	return ip
}
