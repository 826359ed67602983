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
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

func TestOnlyAStalledTransferTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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

func TestListingsMayTakeLongerThanDownloads(t *testing.T) {
	f := func(delay time.Duration, wantListing bool) {
		synctest.Test(t, func(t *testing.T) {
			store, err := Open(Config{URL: "s3://bucket", Endpoint: "http://store.test", Getenv: environment("AWS_ACCESS_KEY_ID", "a", "AWS_SECRET_ACCESS_KEY", "b")})
			noError(t, err)
			for _, client := range []*http.Client{s3Of(store).client, s3Of(store).listings} {
				transport := client.Transport.(*http.Transport)
				transport.Proxy = nil
				transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
					near, far := net.Pipe()
					go func() {
						defer far.Close()
						http.ReadRequest(bufio.NewReader(far))
						time.Sleep(delay)
						io.WriteString(far, "HTTP/1.0 200 OK\r\n\r\n<ListBucketResult/>")
					}()
					return progressConn{near}, nil
				}
			}
			wantError(t, store.Get(t.Context(), "key", 0, make([]byte, 1)), "timeout")
			for _, failure := range store.List(t.Context(), "") {
				err = failure
			}
			if (err == nil) != wantListing {
				t.Errorf("a listing of %v ended with %v", delay, err)
			}
			time.Sleep(delay)
		})
	}
	f(stallTimeout/2, true)
	f(2*stallTimeout, false)
}
