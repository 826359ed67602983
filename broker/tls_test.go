package broker

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// TestTLSSettings gives settings that would leave somebody unencrypted who believes
// otherwise, or unheard.
func TestTLSSettings(t *testing.T) {
	f := func(want string, args ...string) {
		t.Helper()
		_, err := readServe(args, nil)
		if want == "" && err != nil || want != "" && (exitCode(err) != exitcode.Config || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}

	f("", "--tls-listen", ":7443", "--tls-cert", "c", "--tls-key", "k")
	f("", "--tls-listen", ":7443", "--tls-cert", "c", "--tls-key", "k", "--listen", "")
	f("need tls-cert and tls-key", "--tls-listen", ":7443", "--tls-cert", "c")
	f("need tls-cert and tls-key", "--tls-listen", ":7443", "--tls-key", "k")
	f("need tls-cert and tls-key", "--peers", "1@a:1", "--peer-ca", "c")
	f("", "--peers", "1@a:1", "--peer-ca", "c", "--tls-cert", "c", "--tls-key", "k")
	f("peer-ca without peers", "--peer-ca", "c", "--tls-cert", "c", "--tls-key", "k")
	f("without tls-listen", "--peers", "1@a:1", "--peer-ca", "c", "--tls-cert", "c", "--tls-key", "k", "--tls-client-ca", "c")
	f("without tls-listen", "--tls-cert", "c", "--tls-key", "k")
	f("without tls-listen", "--tls-client-ca", "c")
	f("without tls-listen", "--tls-advertise", "log1:1")
	f("no client can connect", "--listen", "")
	f("advertise without listen", "--listen", "", "--advertise", "a:1", "--tls-listen", ":7443", "--tls-cert", "c", "--tls-key", "k")
	f("--tls-listen: ", "--tls-listen", "here")
}

// TestServeBadKeys starts brokers whose certificates are of no use.
func TestServeBadKeys(t *testing.T) {
	dir := t.TempDir()
	cert, key := testca.New(t).Issue(x509.Certificate{NotAfter: time.Now().Add(-time.Hour)}).Write(dir, "tls")
	args := []string{"--data-dir", filepath.Join(dir, "data"), "--listen", "", "--tls-listen", "127.0.0.1:0", "--tls-cert", cert, "--tls-key", key}
	if err := Serve(t.Context(), args, nil, io.Discard, io.Discard); exitCode(err) != exitcode.Config || !strings.Contains(err.Error(), "expired at") {
		t.Errorf("serve ends with %d, %v", exitCode(err), err)
	}
	if _, err := os.Stat(filepath.Join(dir, "data")); err == nil {
		t.Error("a data directory was made all the same")
	}
	file := testca.Write(t, dir, "teralog.conf", fmt.Appendf(nil, "auth = none\ntls-listen = :7443\ntls-cert = %s\ntls-key = %s\n", cert, key), 0o600)
	if err := ConfigCommand(t.Context(), []string{"check", file}, nil, io.Discard, io.Discard); exitCode(err) != exitcode.Config {
		t.Errorf("config check ends with %d, %v", exitCode(err), err)
	}
	t.Setenv("CREDENTIALS_DIRECTORY", "")
	file = testca.Write(t, dir, "teralog.conf", []byte("auth = none\ntls-listen = :7443\ntls-cert = credential:a\ntls-key = credential:b\n"), 0o600)
	if err := ConfigCommand(t.Context(), []string{"check", file}, nil, io.Discard, io.Discard); err != nil {
		t.Errorf("config check reads credentials where there are none: %v", err)
	}
}

// said returns the address that follows word in the line of a broker that is ready.
func said(t *testing.T, line, word string) string {
	t.Helper()
	_, rest, ok := strings.Cut(line, word+" ")
	if !ok {
		t.Fatalf("no %s in %q", word, line)
	}
	addr, _, _ := strings.Cut(rest, ",")
	return addr
}

func dialTLS(t *testing.T, addr string, config *tls.Config) (*rpc.Conn, error) {
	c, err := rpc.Dial(context.Background(), &net.Dialer{}, addr, rpc.DialOptions{Client: "test", TLS: config})
	if err == nil {
		t.Cleanup(c.Close)
	}
	return c, err
}

// TestServeTLS serves plaintext and TLS at once: each client is told the address of
// its own kind, and both read the same bytes. Then the certificate is replaced.
func TestServeTLS(t *testing.T) {
	dir, old, fresh := t.TempDir(), testca.New(t), testca.New(t)
	cert, key := old.Issue(x509.Certificate{NotAfter: time.Unix(4_000_000_000, 0)}).Write(dir, "tls")
	line, stop := serving(t, filepath.Join(dir, "data"), "--tls-listen", "127.0.0.1:0", "--tls-cert", cert, "--tls-key", key, "--http", "127.0.0.1:0")
	defer func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}()
	plainAddr, addr, view := said(t, line, "ready: listen"), said(t, line, ", tls"), "http://"+said(t, line, ", http")
	plain := dial(t, &net.Dialer{}, plainAddr)
	defer plain.Close()
	alive, err := dialTLS(t, addr, &tls.Config{RootCAs: old.Pool()})
	if err != nil {
		t.Fatal(err)
	}
	for c, want := range map[*rpc.Conn]string{plain: plainAddr, alive: addr} {
		var m wire.MetadataResponse
		do(t, c, &wire.MetadataRequest{}, &m)
		if m.Nodes[0].Addr != want {
			t.Errorf("told to come to %s, want %s", m.Nodes[0].Addr, want)
		}
	}

	id := createOn(t, alive, "t", 1)
	for i := range 40 {
		batch := batchOf(t, wire.BuilderOptions{Topic: id, Producer: -1, ProducerEpoch: -1, BaseSequence: -1}, strings.Repeat(fmt.Sprint(i, "."), 1+i*i))
		var r wire.ProduceResponse
		do(t, alive, &wire.ProduceRequest{Acks: -1, TimeoutMillis: 10_000, Batches: []wire.Batch{batch}}, &r)
		if r.Results[0].Code != wire.CodeOK {
			t.Fatal(r.Results[0])
		}
	}
	read := func(c *rpc.Conn, from wire.Offset, most uint32) []byte {
		var r wire.FetchResponse
		b, err := c.DoBuf(context.Background(), &wire.FetchRequest{Replica: -1, MaxBytes: most, MinBytes: 1,
			Partitions: []wire.FetchPartition{{Topic: id, Offset: from, Epoch: -1, LastEpoch: -1, MaxBytes: most}}}, &r)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Release()
		return bytes.Clone(r.Partitions[0].Data)
	}
	for from := range wire.Offset(40) {
		for _, most := range []uint32{1, 5_000, 1 << 20} {
			if a, b := read(plain, from, most), read(alive, from, most); len(a) == 0 || !bytes.Equal(a, b) {
				t.Fatalf("from %d, at most %d: %d bytes without TLS, %d with it, or other ones", from, most, len(a), len(b))
			}
		}
	}

	get := func(path string) string {
		r, err := http.Get(view + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	if text := get("/metrics"); !strings.Contains(text, "\nteralog_tls_certificate_expires_seconds 4000000000\n") || !strings.Contains(text, "\nteralog_tls_handshakes_total 1\n") {
		t.Error("metrics do not tell when the certificate expires, or of one handshake")
	}
	// hangUp has the broker read its files again, and waits until it says so.
	hangUp := func(event string) {
		t.Helper()
		before := strings.Count(get("/events"), event)
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(time.Minute); strings.Count(get("/events"), event) == before; {
			if time.Now().After(deadline) {
				t.Fatalf("no event %s: %s", event, get("/events"))
			}
		}
	}
	both := old.Pool()
	both.AppendCertsFromPEM(fresh.PEM())
	meets := func(pool *x509.CertPool, ok bool) {
		t.Helper()
		if _, err := dialTLS(t, addr, &tls.Config{RootCAs: pool}); (err == nil) != ok {
			t.Errorf("dialled: %v", err)
		}
	}

	fresh.Issue(x509.Certificate{}).Write(dir, "tls")
	meets(old.Pool(), true) // not yet
	hangUp("certificate_loaded")
	meets(old.Pool(), false)
	meets(fresh.Pool(), true)
	testca.Write(t, dir, "tls.key", old.Issue(x509.Certificate{}).Key, 0o600)
	hangUp("certificate_refused")
	meets(fresh.Pool(), true)
	if got := read(alive, 39, 1); len(got) == 0 {
		t.Error("a connection did not outlive new certificates")
	}
}

// TestServeKafkaListeners has a broker whose only certificate is that of a Kafka listener.
func TestServeKafkaListeners(t *testing.T) {
	dir, old, fresh := t.TempDir(), testca.New(t), testca.New(t)
	cert, key := old.Issue(x509.Certificate{}).Write(dir, "tls")
	line, stop := serving(t, filepath.Join(dir, "data"), "--http", "127.0.0.1:0", "--kafka-listener", "inside listen=127.0.0.1:0",
		"--kafka-listener", fmt.Sprintf("outside listen=127.0.0.1:0 tls=true cert=%q key=%q", cert, key))
	defer func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}()
	await := func(what string, done func() bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("timed out waiting for %s", what)
			}
		}
	}
	native := dial(t, &net.Dialer{}, said(t, line, "ready: listen"))
	defer native.Close()
	var d wire.DescribeClusterResponse
	await("the bound ports", func() bool {
		do(t, native, &wire.DescribeClusterRequest{}, &d)
		return len(d.KafkaListeners) == 2 && !strings.HasSuffix(d.KafkaListeners[1].Addr, ":0")
	})
	outside := d.KafkaListeners[1].Addr
	trusts := func(ca *testca.CA) bool {
		conn, err := tls.Dial("tcp", outside, &tls.Config{RootCAs: ca.Pool()})
		if err == nil {
			t.Cleanup(func() { conn.Close() })
		}
		return err == nil
	}
	if !trusts(old) {
		t.Fatal("the listener lacks its certificate")
	}
	r, err := http.Get("http://" + said(t, line, ", http") + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	text, _ := io.ReadAll(r.Body) // a short one fails below
	for _, want := range []string{`_listener_connections{listener="inside"} 0`, `_listener_connections{listener="outside"} 1`, "_connections 1"} {
		if !strings.Contains(string(text), "\nteralog_kafka"+want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}

	fresh.Issue(x509.Certificate{}).Write(dir, "tls")
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	await("the new certificate", func() bool { return trusts(fresh) })

	fails := func(listener, want string) {
		t.Helper()
		args := []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--reserve", "1MiB", "--kafka-listener", listener}
		if err := Serve(t.Context(), args, nil, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", listener, err, want)
		}
	}
	fails("a listen=127.0.0.1:0; b listen="+outside, "kafka-listener b: listen tcp "+outside)
}

// TestHangUpWithoutTLS has nothing to read again, and goes on.
func TestHangUpWithoutTLS(t *testing.T) {
	line, stop := serving(t, t.TempDir())
	// Delivery is asynchronous, and one after the broker has stopped would end the process.
	delivered := make(chan os.Signal, 1)
	signal.Notify(delivered, syscall.SIGHUP)
	defer signal.Stop(delivered)
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	<-delivered
	c := dial(t, &net.Dialer{}, said(t, line, "ready: listen"))
	do(t, c, &wire.MetadataRequest{}, &wire.MetadataResponse{})
	c.Close()
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// TestPeersByTLS has three nodes keep the metadata over TLS. One whose certificate
// is of another authority, one that speaks plaintext, and a client with a
// certificate of none are not let in.
func TestPeersByTLS(t *testing.T) {
	testenv.Medium(t)
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ca, other := testca.New(t), testca.New(t)
		authority, foreign := testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644), testca.Write(t, dir, "other.crt", other.PEM(), 0o644)
		c := newTrio(t)
		c.adapt = func(i int, config *Config) {
			name := fmt.Sprintf("node%d", i+1)
			config.TLSCert, config.TLSKey = ca.Issue(x509.Certificate{DNSNames: []string{name}}).Write(dir, name)
			config.PeerCA = authority
		}
		c.start(0, 1, 2)
		c.do(1, coord.CreateTopic{Name: "t", Partitions: 2, Replication: 1})
		at := fmt.Sprintf("node%d:7401", c.leader()+1)
		f := func(config *tls.Config, want string) {
			t.Helper()
			conn, err := rpc.Dial(context.Background(), c.net, at, rpc.DialOptions{TLS: config})
			if err == nil {
				conn.Close()
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("dialled a peer: %v, want %q", err, want)
			}
		}

		f(nil, "this address speaks TLS only")
		f(&tls.Config{RootCAs: ca.Pool()}, "certificate required")
		f(&tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{other.Issue(x509.Certificate{}).TLS()}}, "certificate")

		// A node of another authority is not heard, and the other two go on.
		c.stop(2)
		c.adapt = func(i int, config *Config) {
			config.TLSCert, config.TLSKey = other.Issue(x509.Certificate{DNSNames: []string{"node3"}}).Write(dir, "foreign")
			config.PeerCA = foreign
		}
		c.members[2].Launch()
		opened := make(chan error, 1)
		go func() { opened <- c.members[2].AwaitStart() }()
		time.Sleep(5 * time.Second) // several elections' time
		c.do(0, coord.CreateTopic{Name: "u", Partitions: 1, Replication: 1})
		select {
		case err := <-opened:
			t.Errorf("a node of another authority is in: %v", err)
		default:
		}
		c.members[2].Interrupt()
		c.stop(1)
		c.stop(0)
	})
}
