package resolve

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestResolvedDialerTriesEachAddress(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	// No attempt but that at the listener's address reaches the network.
	dialer := &net.Dialer{ControlContext: func(ctx context.Context, _, addr string, _ syscall.RawConn) error {
		switch {
		case strings.HasPrefix(addr, "127.0.0.2"):
			return syscall.ECONNREFUSED
		case strings.HasPrefix(addr, "127.0.0.3"): // silent
			<-ctx.Done()
			return ctx.Err()
		}
		return nil
	}}
	f := func(want error, hosts ...byte) {
		t.Helper()
		r := resolved{dialer: dialer, port: port}
		for _, h := range hosts {
			r.ips = append(r.ips, net.IPAddr{IP: net.IPv4(127, 0, 0, h)})
		}
		conn, err := r.DialContext(t.Context(), "tcp", "")
		if !errors.Is(err, want) {
			t.Fatalf("%v: got %v, want %v", hosts, err, want)
		}
		if err == nil {
			conn.Close()
		}
	}
	f(nil, 1)
	f(nil, 2, 2, 1)
	f(nil, 3, 1)
	f(syscall.ECONNREFUSED, 2, 2)
}

// However many addresses of one family are silent, the other family gets the second attempt.
func TestSilentFamilyDelaysADialOnce(t *testing.T) {
	f := func(silent, other net.IP, count int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began, reachedAfter := time.Now(), time.Minute
			// No attempt reaches the network.
			dialer := &net.Dialer{ControlContext: func(ctx context.Context, _, addr string, _ syscall.RawConn) error {
				if addr == net.JoinHostPort(other.String(), "1") {
					reachedAfter = time.Since(began)
					cancel()
				}
				<-ctx.Done()
				return ctx.Err()
			}}
			ips := append(slices.Repeat([]net.IPAddr{{IP: silent}}, count), net.IPAddr{IP: other})
			resolved{dialer: dialer, ips: ips, port: "1"}.DialContext(ctx, "tcp", "")
			if reachedAfter != nextAddressAfter {
				t.Errorf("after %d times %v, %v was tried after %v, want %v", count, silent, other, reachedAfter, nextAddressAfter)
			}
		})
	}
	ln, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6:", err)
	}
	ln.Close()
	for _, count := range []int{1, 8, 20} {
		f(net.IPv6loopback, net.IPv4(127, 0, 0, 1), count)
		f(net.IPv4(127, 0, 0, 1), net.IPv6loopback, count)
	}
}

func TestAddrLooksUpOnlyNames(t *testing.T) {
	d := &net.Dialer{Resolver: &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }}}
	for _, addr := range []string{"127.0.0.1:1", "[fe80::1%lo]:1", ":1", "no port"} {
		if got := Addr(t.Context(), d, addr); got != Dialer(d) {
			t.Errorf("%s was looked up", addr)
		}
	}
	_, err := Addr(t.Context(), d, "broker.test.:1").DialContext(t.Context(), "tcp", "")
	if lookup, ok := errors.AsType[*net.DNSError](err); !ok || lookup.Name != "broker.test." {
		t.Errorf("got %v, want the error of the look-up", err)
	}
}
