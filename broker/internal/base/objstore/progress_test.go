package objstore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestOnlyAStalledTransferTimesOut(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		body := make([]byte, 200*testenv.SlowBytesPerSecond)
		near, far := net.Pipe()
		go func() { // it stalls before its last byte
			store := testenv.SlowConn{Conn: far}
			if req, err := http.ReadRequest(bufio.NewReader(store)); err == nil {
				io.Copy(io.Discard, req.Body)
				fmt.Fprintf(store, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body)+1, body)
			}
		}()
		client := newHTTPClient()
		transport := client.Transport.(*http.Transport)
		transport.Proxy = nil
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return progressConn{near}, nil }
		resp, err := client.Post("http://store.test:1/", "", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got, err := io.ReadAll(resp.Body); len(got) != len(body) || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("got %d bytes and %v, want %d and a timeout", len(got), err, len(body))
		}
	})
}
