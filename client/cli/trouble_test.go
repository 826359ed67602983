package cli

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A relay forwards requests to a broker and alters the fetch responses.
type relay struct {
	addr   string
	broker *rpc.Conn
	fetch  func(*wire.FetchResult)
}

func (r *relay) ServeCall(c *rpc.Call) {
	req, resp := c.API.NewRequest(), c.API.NewResponse()
	err := c.Decode(req)
	if err == nil {
		_, err = r.broker.DoBuf(context.Background(), req, resp)
	}
	if err != nil {
		c.ReplyError(err)
		return
	}
	switch m := resp.(type) {
	case *wire.MetadataResponse:
		m.Nodes[0].Addr = r.addr
	case *wire.FetchResponse:
		r.fetch(&m.Partitions[0])
	}
	c.Reply(resp)
}

// alterFetches puts a relay between the shell and its broker.
func alterFetches(t *testing.T, fetch func(*wire.FetchResult)) {
	conn, err := dial(t.Context(), client.Options{}, os.Getenv("TERALOG_SERVERS"))
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &rpc.Server{Handler: &relay{ln.Addr().String(), conn, fetch}, Hello: conn.Hello}
	go srv.Serve(ln)
	t.Cleanup(func() { conn.Close(); srv.Shutdown(t.Context()) })
	t.Setenv("TERALOG_SERVERS", ln.Addr().String())
}

func TestConsumeReportsAndGivesUp(t *testing.T) {
	testenv.Long(t)
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t", "a\n")
	alterFetches(t, func(r *wire.FetchResult) { r.Code, r.Data, r.Bytes = wire.CodeStorageError, nil, 0 })
	_, notes, code := s.try("consume t --until-end --request-timeout 4s", nil)
	const cause = "read t/0 at offset 0: STORAGE_ERROR"
	if code != exitUnreachable || !strings.Contains(notes, "retrying for 2s: ") || !strings.Contains(notes, "(--request-timeout): "+cause) {
		t.Fatalf("exit %d: %s", code, notes)
	}
}

func TestSkipCorrupt(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	for _, v := range []string{"first", "second", "third"} {
		s.run("produce t", v)
	}
	alterFetches(t, func(r *wire.FetchResult) { r.Data = bytes.Replace(r.Data, []byte("second"), []byte("broken"), 1) })
	s.fails("consume t -e", "", 1, "--skip-corrupt")
	if out := s.fails("consume t -e -o raw --skip-corrupt", "", 0, "offsets 1 to 2"); out != "first\nthird\n" {
		t.Fatalf("printed %q", out)
	}
	for _, from := range []string{"-2", "+1", "+2"} { // a damaged record counts
		s.prints("consume t -e -o raw --skip-corrupt --from "+from, "", "third\n")
	}
}

func TestInterruptBlockedOutput(t *testing.T) {
	testenv.Medium(t)
	newShell(t).run("topic create t", "")
	for _, line := range []string{"produce t", "consume t -e"} {
		ctx, cancel := context.WithCancel(t.Context())
		unread, out := io.Pipe()
		args := split(line)
		mustBeInterrupted(t, commands[args[0]](ctx, args[1:], strings.NewReader("v\n"), interrupting(out, cancel), io.Discard))
		unread.Close()
	}
}
