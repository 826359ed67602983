package resolve

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// lookupTimeout lets a resolver with default settings ask each of three name servers twice.
	lookupTimeout = 30 * time.Second
	// nextAddressAfter is how long an address may be silent before the next one is tried too.
	nextAddressAfter = 300 * time.Millisecond
)

// A Dialer is a wire.Dialer.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// Addr looks up the host of addr, and returns a Dialer that connects to the result or returns
// the error of the look-up. Call it before the time-out of a dial starts: a resolver turns to
// its second name server only after 5 s. It returns d itself unless that is a *net.Dialer.
func Addr(ctx context.Context, d Dialer, addr string) Dialer {
	dialer, standard := d.(*net.Dialer)
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); !standard || err != nil || host == "" || notIP == nil {
		return d
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := dialer.Resolver.LookupIPAddr(ctx, host)
	return resolved{dialer, ips, port, err}
}

type resolved struct {
	dialer *net.Dialer
	ips    []net.IPAddr
	port   string
	err    error // of the look-up
}

// DialContext returns the first connection that succeeds, or the first error.
func (r resolved) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	if r.err != nil || len(r.ips) == 0 {
		return nil, &net.OpError{Op: "dial", Net: network, Err: cmp.Or[error](r.err, &net.AddrError{Err: "no address"})}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	dial := func(ip net.IPAddr) {
		conn, err := r.dialer.DialContext(ctx, network, net.JoinHostPort(ip.String(), r.port))
		select {
		case results <- result{conn, err}:
		case <-returned:
			if err == nil {
				conn.Close()
			}
		}
	}
	ips := alternateFamilies(r.ips)
	var first error
	for started, failed := 0, 0; failed < len(ips); {
		var next <-chan time.Time
		if started < len(ips) {
			go dial(ips[started])
			started++
			next = time.After(nextAddressAfter)
		}
		select {
		case <-next:
		case res := <-results:
			if res.err == nil {
				return res.conn, nil
			}
			first = cmp.Or(first, res.err)
			failed++
		}
	}
	return nil, first
}

// alternateFamilies orders addresses so that IPv6 and IPv4 take turns, as in RFC 8305. A resolver
// lists all of one family first, and a missing route makes all of them silent.
func alternateFamilies(ips []net.IPAddr) []net.IPAddr {
	var preferred, others, all []net.IPAddr
	for _, ip := range ips {
		if (ip.IP.To4() == nil) == (ips[0].IP.To4() == nil) {
			preferred = append(preferred, ip)
		} else {
			others = append(others, ip)
		}
	}
	pairs := min(len(preferred), len(others))
	for i := range pairs {
		all = append(all, preferred[i], others[i])
	}
	return slices.Concat(all, preferred[pairs:], others[pairs:])
}
