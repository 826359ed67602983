package transport

import (
	"net"
	"net/netip"
	"testing"
	"time"
)

// TestPreHandshake admits a burst that leaves space for other sources, and refuses a
// source that stays at its limit.
func TestPreHandshake(t *testing.T) {
	one, two := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	s := NewPreHandshake(40, 3)
	f := func(from netip.Addr, now time.Duration, want error) {
		t.Helper()
		if got := s.Admit(from, now); got != want {
			t.Fatalf("%v at %v: %v, want %v; %+v", from, now, got, want, s)
		}
	}
	leave := func(from netip.Addr, n int) {
		for range n {
			s.Remove(from)
		}
	}
	for range 10 {
		f(one, 1, nil)
	}
	f(one, 1, ErrTooManyFromSource) // a quarter of all
	f(two, 1, nil)
	leave(one, 5)
	f(one, time.Second, nil)
	f(one, time.Second+1, ErrTooManyFromSource) // it has had three or more for a second
	f(two, time.Second+1, nil)
	leave(one, 4)
	f(one, time.Second+2, nil) // it had fewer, and has time again
	f(one, 2*time.Second+1, nil)
	f(one, 2*time.Second+2, ErrTooManyFromSource)
	for range 40 {
		s.Admit(netip.Addr{}, 1) // of no source, only all of them count
	}
	f(netip.MustParseAddr("10.0.0.3"), 1, ErrTooMany)
	leave(one, 4)
	leave(two, 2)
	leave(netip.Addr{}, 34)
	if s.Len() != 0 || len(s.sources) != 0 {
		t.Fatalf("%+v", s)
	}
}

func TestSourceOf(t *testing.T) {
	f := func(addr, want string) {
		t.Helper()
		if got := SourceOf(&net.UnixAddr{Name: addr}); got.String() != want {
			t.Fatalf("%s is of %v, want %s", addr, got, want)
		}
	}
	f("10.0.0.1:77", "10.0.0.1")
	f("[::ffff:10.0.0.1]:77", "10.0.0.1")
	f("[2001:db8:1:2:3:4:5:6]:77", "2001:db8:1:2::")
	f("[2001:db8:1:2::9%eth0]:77", "2001:db8:1:2::")
	f("@", "invalid IP")
	if SourceOf(nil).IsValid() {
		t.Fatal("a nil address has a source")
	}
}
