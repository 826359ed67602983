package transport

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testca"
)

// A watchedPipe tells whether its other end has been closed, as a socket does.
type watchedPipe struct {
	net.Conn
	closed atomic.Bool
}

func (p *watchedPipe) PeerClosed() bool { return p.closed.Load() }

func TestWaitingHandshakesGoNewestFirstAndOnlyIfWanted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		certificate := testca.New(t).Issue(x509.Certificate{}).TLS()
		var computed []string
		config := &tls.Config{SessionTicketsDisabled: true, GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			computed = append(computed, hello.ServerName)
			return &certificate, nil
		}}
		slots := &Slots{free: 1}
		slots.acquire()
		var all sync.WaitGroup
		for _, name := range []string{"first", "left", "late", "last"} {
			near, far := net.Pipe()
			pipe, deadline := &watchedPipe{Conn: far}, time.Now().Add(time.Minute)
			pipe.closed.Store(name == "left")
			if name == "late" {
				deadline = time.Now().Add(time.Second)
			}
			all.Go(func() { tls.Client(near, &tls.Config{ServerName: name, InsecureSkipVerify: true}).Handshake() })
			all.Go(func() {
				defer far.Close()
				server := ServerTLS(pipe, config, mem.NewPool("test"), time.Minute, slots)
				first, _ := server.ReadPreamble()
				if err := server.Accept(first, deadline); (err == nil) != (name == "first" || name == "last") {
					t.Errorf("%s: %v", name, err)
				}
			})
			synctest.Wait()
		}
		time.Sleep(2 * time.Second)
		if len(slots.waiting) != 4 {
			t.Fatalf("%d handshakes wait, want 4", len(slots.waiting))
		}
		newest := slots.waiting[3]
		slots.release()
		<-newest
		all.Wait()
		if slices.Sort(computed); !slices.Equal(computed, []string{"first", "last"}) || slots.free != 1 {
			t.Errorf("computed for %v, and %d slots are free", computed, slots.free)
		}
	})
}
