package broker

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// tracedBroker returns a connection that ACLs apply to, and a request that it may send.
func tracedBroker(t *testing.T, collector http.HandlerFunc, sample float64) (*rpc.Conn, *wire.ProduceRequest) {
	server := httptest.NewServer(collector)
	t.Cleanup(server.Close)
	l := run(t, single(vfs.OS(), t.TempDir(), nil, func(c *Config) {
		c.Auth, c.AllowInsecureAuth, c.AdminPasswordFile = "scram", true, testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
		c.TraceEndpoint, c.TraceSample = server.URL, sample
		c.TraceHeadersFile = testca.Write(t, t.TempDir(), "headers", []byte("X-Key: opensesame"), 0o600)
	}))
	t.Cleanup(func() { l.stop() })
	login := func(user string) *rpc.Conn {
		c, err := rpc.Dial(t.Context(), new(net.Dialer), l.b.config.Listen, rpc.DialOptions{Credentials: &wire.Credentials{User: user, Password: "secret"}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	admin := login("admin")
	verifiers, _ := wire.NewVerifiers("secret")
	do(t, admin, &wire.AlterUserRequest{Request: wire.UUID{9, 9}, User: wire.User{Name: "alice"}, Verifiers: verifiers}, new(wire.AlterUserResponse))
	do(t, admin, &wire.AlterACLsRequest{Add: []wire.ACL{{Principal: "alice", Type: wire.ResourceTopic, Name: "t", Op: wire.OpWrite}}}, new(wire.AlterACLsResponse))
	batch := batchOf(t, wire.BuilderOptions{Topic: createOn(t, admin, "t", 1, flushAsync)}, "private")
	return login("alice"), &wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{batch}}
}

func TestTracingWithStuckCollector(t *testing.T) {
	testenv.Medium(t)
	bodies := make(chan string)
	c, req := tracedBroker(t, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		select {
		case bodies <- r.Header.Get("X-Key") + string(body):
			<-t.Context().Done()
		case <-t.Context().Done():
		}
	}, 1)
	do(t, c, req, new(wire.ProduceResponse))
	body := <-bodies
	for word, want := range map[string]bool{"opensesame": true, "produce": true, "admission": true, "queue": true, "append": true, "private": false} {
		if strings.Contains(body, word) != want {
			t.Errorf("%q in the export: want %t\n%s", word, want, body)
		}
	}
	for range 100 {
		do(t, c, req, new(wire.ProduceResponse))
	}
}

func TestTracingAndACLsDoNotAllocate(t *testing.T) {
	if testenv.Race || mem.Checked {
		t.Skip("this build allocates by itself")
	}
	c, req := tracedBroker(t, http.NotFound, 1e-9)
	var resp wire.ProduceResponse
	got := allocations(func() {
		if err := c.Do(context.Background(), req, &resp); err != nil || resp.Results[0].Code != wire.CodeOK {
			t.Fatal(err, resp)
		}
	})
	if got > 1 {
		t.Errorf("%.2f allocations per request, want at most 1 as in TestAllocations", got)
	}
}
