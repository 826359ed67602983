package console

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire/rpc"
)

var largeBody = strings.Repeat("x", 60*testenv.SlowBytesPerSecond)

// startServer serves routes with large responses, and returns how to connect.
func startServer(t *testing.T) (connect func() net.Conn) {
	s, network := NewServer(slog.New(slog.DiscardHandler)), rpc.NewMemNet()
	for _, pattern := range []string{"/metrics", "/large", "POST /large"} {
		s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if _, err := io.Copy(io.Discard, r.Body); err == nil {
				io.WriteString(w, largeBody)
			}
		})
	}
	ln, err := network.Listen("broker:1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Start(ln))
	return func() net.Conn {
		c, err := network.DialContext(t.Context(), "tcp", "broker:1")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
}

func send(c net.Conn, request, body string) {
	fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", request, len(body), body)
}

func wantBody(t *testing.T, c net.Conn, want string) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(resp.Body); string(got) != want {
		t.Fatalf("got %d bytes %.40q and %v, want %d bytes", len(got), got, err, len(want))
	}
}

func TestProbesAlwaysRespond(t *testing.T) {
	crowds := map[string]string{"silent": "", "idle": "GET /healthz", "unread pages": "GET /large", "unread metrics": "GET /metrics"}
	for name, request := range crowds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				connect := startServer(t)
				inProgress := connect()
				send(inProgress, "GET /large", "")
				for range MaxConnections(0) + 10 {
					synctest.Wait()
					if c := connect(); request != "" {
						send(c, request, "")
					}
				}
				for probe, want := range map[string]string{"GET /healthz": "ok\n", "GET /metrics": largeBody} {
					c := connect()
					send(c, probe, "")
					wantBody(t, c, want)
				}
				wantBody(t, inProgress, largeBody)
			})
		})
	}
}

func TestConnectionsFitTheDescriptorsThatClientsLeave(t *testing.T) {
	for _, maxFiles := range []int{512, 1024, 4096, 1 << 20} {
		cs := &connections{maxData: dataLimit(maxFiles)}
		for range 1000 {
			c, _ := net.Pipe()
			cs.accept(t.Context(), c)
		}
		if open := len(cs.evictable); open > maxFiles/4 || cs.maxData < 32 {
			t.Errorf("of %d descriptors, HTTP takes %d, and %d for data", maxFiles, open, cs.maxData)
		}
	}
}

func TestSlowLinkCompletesARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testenv.SlowConn{Conn: startServer(t)()}
		send(c, "POST /large", largeBody)
		wantBody(t, c, largeBody)
	})
}
