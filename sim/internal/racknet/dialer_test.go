package racknet

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

type pipeDialer struct{ net.Conn }

func (d pipeDialer) DialContext(context.Context, string, string) (net.Conn, error) {
	return d.Conn, nil
}

func TestOnlyOtherRacksAreDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(ip string, want time.Duration) {
			t.Helper()
			near, far := net.Pipe()
			conn, _ := Dialer{pipeDialer{near}, 1}.DialContext(t.Context(), "tcp", ip+":1")
			begun := time.Now()
			go func() {
				io.WriteString(conn, "a")
				io.WriteString(conn, "b")
				conn.Close()
			}()
			if got, _ := io.ReadAll(far); string(got) != "ab" || time.Since(begun) != want {
				t.Errorf("%s got %q after %v, want %v", ip, got, time.Since(begun), want)
			}
		}

		f(Host{1, 2}.IP(), 0)
		f(Hub, 0)
		f(Host{10, 2}.IP(), RoundTrip) // the writes travel together, and outlive Close
	})
}
