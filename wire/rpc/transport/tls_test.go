package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/wire"
)

// TestBeginsTLS gives first bytes one by one.
func TestBeginsTLS(t *testing.T) {
	f := func(p string, yes, known bool) {
		t.Helper()
		if y, k := BeginsTLS([]byte(p)); y != yes || k != known {
			t.Errorf("beginsTLS(%q) = %v, %v", p, y, k)
		}
	}

	f("", false, false)
	f("\x16", false, false)
	f("\x16\x03", false, false)
	f("\x16\x03\x01", true, true)
	f("\x16\x03\x03\x02", true, true)
	f("\x16\x03\x00\x00", false, true) // a frame of 790 bytes
	f("\x16\x00", false, true)         // one of 22
	f("G", false, true)
}

// tlsPair returns both ends of an encrypted connection in memory.
func tlsPair(t *testing.T) (client, server *TLSConn) {
	t.Helper()
	near, far := net.Pipe()
	ca, pool := testca.New(t), mem.NewPool("test")
	config := &tls.Config{
		Certificates:                []tls.Certificate{ca.Issue(x509.Certificate{DNSNames: []string{"broker"}}).TLS()},
		DynamicRecordSizingDisabled: true,
		SessionTicketsDisabled:      true, // a pipe has no buffer for them
	}
	server = ServerTLS(far, config, pool, time.Minute, nil)
	accepted := make(chan error, 1)
	go func() {
		first, err := server.ReadPreamble()
		if err == nil {
			err = server.Accept(first, time.Time{})
		}
		accepted <- err
	}()
	client, err := ClientTLS(t.Context(), near, "broker:1", &tls.Config{RootCAs: ca.Pool()}, pool, time.Minute)
	if err := errors.Join(err, <-accepted); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		server.Close()
	})
	return client, server
}

// TestTLSFlushDoesNotBlock flushes before the peer reads. The background writer must
// not encrypt the same bytes again.
func TestTLSFlushDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := tlsPair(t)
		q := newTestQueue(t, server)
		file := strings.Repeat("xyz", TLSChunk)
		q.Push(Message{Head: q.buf("a")})
		q.Flush()
		q.Push(Message{Head: q.buf("b"), Files: []wire.FileRange{{R: strings.NewReader(file), Len: int64(len(file))}}})
		got := make([]byte, 2+len(file))
		if _, err := io.ReadFull(client, got); err != nil || string(got) != "ab"+file {
			t.Errorf("read %.10q: %v", got, err)
		}
		synctest.Wait()
	})
}

// TestCiphertextBound queues TLS's own replies while there is no writer.
func TestCiphertextBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := tlsPair(t)
		r := recordConn{c.Conn, c}
		n := 0
		for ; n <= maxCiphertext; n += 1000 {
			if _, err := r.Write(make([]byte, 1000)); err != nil {
				break
			}
		}
		if n <= maxCiphertext-1000 || n > maxCiphertext {
			t.Errorf("%d bytes wait", n)
		}
		c.Close()
		if _, err := r.Write([]byte{1}); !errors.Is(err, net.ErrClosed) {
			t.Errorf("written after the end: %v", err)
		}
	})
}

func TestTLSBuffersShareRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := tlsPair(t)
		f := func(name string, wantRecords int, sizes ...int) {
			t.Helper()
			var bufs [][]byte
			for i, size := range sizes {
				bufs = append(bufs, bytes.Repeat([]byte{byte(i)}, size))
			}
			want := bytes.Join(bufs, nil)
			go NewSocket(server, time.Minute).WriteAll(bufs)
			got, records := make([]byte, len(want)), 0
			for at := 0; at < len(got); records++ {
				n, err := client.tls.Read(got[at:])
				if err != nil {
					t.Fatal(err)
				}
				at += n
			}
			synctest.Wait() // for the writer, since a connection has one at a time
			if records != wantRecords || !bytes.Equal(got, want) {
				t.Errorf("%s: got %d records, want %d; equal: %t", name, records, wantRecords, bytes.Equal(got, want))
			}
		}
		f("small", 1, 0, 10, 1000, 0, 10, 1000)
		f("exactly one record", 1, 10, maxRecord-10)
		f("large between small", 3, 10, 40_000, 10)
		f("two chunks", 7, 10, 50_000, 10, 50_000, 10)
	})
}

func TestTLSReadTakesAllReceivedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := tlsPair(t)
		client.encrypt([]byte("one"))
		client.encrypt([]byte("two"))
		client.tls.CloseWrite()
		go client.Write([]byte("onetwo")) // the retry of a write sends its ciphertext
		got := make([]byte, 100)
		if n, err := server.Read(got); err != nil || string(got[:n]) != "onetwo" {
			t.Errorf("got %q, %v; want both records", got[:n], err)
		}
		if _, err := server.Read(got); err != io.EOF {
			t.Errorf("got %v after the last record, want EOF", err)
		}
	})
}
