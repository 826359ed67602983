package broker

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// servingPartly starts a broker, and returns a connection to it.
func servingPartly(t *testing.T, args ...string) *rpc.Conn {
	line, stop := serving(t, filepath.Join(t.TempDir(), "data"), args...)
	c := dial(t, new(net.Dialer), said(t, line, "ready: listen"))
	t.Cleanup(func() {
		c.Close()
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	createOn(t, c, "t", 1)
	return c
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func hasFinding(t *testing.T, c *rpc.Conn, kind, text string) bool {
	var resp wire.HealthResponse
	do(t, c, &wire.HealthRequest{}, &resp)
	return slices.ContainsFunc(resp.Findings, func(f wire.Finding) bool { return f.Kind == kind && strings.Contains(f.Cause, text) })
}

func TestServesWhileTheHTTPPortIsTaken(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	c := servingPartly(t, "--http", taken.Addr().String())
	eventually(t, "the finding", func() bool { return hasFinding(t, c, "listener_failed", "address already in use") })

	taken.Close()
	eventually(t, "its end", func() bool { return !hasFinding(t, c, "listener_failed", "") })
	r, err := http.Get("http://" + taken.Addr().String() + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	r.Body.Close()
}

func TestServesWithoutAKafkaListenerWhoseFilesAreInvalid(t *testing.T) {
	for cause, spoil := range map[string]func(ca *testca.CA, dir string){
		"no such file": func(*testca.CA, string) {},
		"expired at": func(ca *testca.CA, dir string) {
			ca.Issue(x509.Certificate{NotAfter: time.Now().Add(-time.Minute)}).Write(dir, "tls")
		},
		"does not match": func(ca *testca.CA, dir string) {
			ca.Issue(x509.Certificate{}).Write(dir, "tls")
			testca.Write(t, dir, "tls.key", ca.Issue(x509.Certificate{}).Key, 0o600)
		},
	} {
		t.Run(cause, func(t *testing.T) {
			dir, ca := t.TempDir(), testca.New(t)
			spoil(ca, dir)
			c := servingPartly(t, "--kafka-listener", fmt.Sprintf("out listen=127.0.0.1:0 tls=true cert=%s/tls.crt key=%[1]s/tls.key", dir))
			eventually(t, "the finding", func() bool { return hasFinding(t, c, "listener_failed", cause) })
			var d wire.DescribeClusterResponse
			eventually(t, "the bound port", func() bool {
				do(t, c, &wire.DescribeClusterRequest{}, &d)
				return len(d.KafkaListeners) == 1 && !strings.HasSuffix(d.KafkaListeners[0].Addr, ":0")
			})
			addr := d.KafkaListeners[0].Addr
			if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("the port is not closed: %v", err)
			}

			ca.Issue(x509.Certificate{}).Write(dir, "tls")
			if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
			eventually(t, "a handshake", func() bool {
				conn, err := tls.Dial("tcp", addr, &tls.Config{RootCAs: ca.Pool()})
				return err == nil && conn.Close() == nil
			})
			if hasFinding(t, c, "listener_failed", "") {
				t.Error("the finding stays")
			}
		})
	}
}

func TestHealthComparesAdvertisedNamesWithCertificates(t *testing.T) {
	cert, key := testca.New(t).Issue(x509.Certificate{DNSNames: []string{"a.example"}}).Write(t.TempDir(), "tls")
	c := servingPartly(t, "--tls-listen", "127.0.0.1:0", "--tls-advertise", "b.example:7443", "--tls-cert", cert, "--tls-key", key,
		"--kafka-listener", "bad listen=127.0.0.1:0 advertise=c.example:9092 tls=true; good listen=127.0.0.1:0 advertise=a.example:9093 tls=true")
	eventually(t, "the findings", func() bool {
		return hasFinding(t, c, "certificate_name", "not valid for b.example") && hasFinding(t, c, "certificate_name", "listener bad")
	})
	if hasFinding(t, c, "certificate_name", "listener good") {
		t.Error("a name of the certificate is reported")
	}
}

func TestJoinedFailuresShareTheLastLine(t *testing.T) {
	err := withExitCode(oneLine{errors.Join(storage.ErrSync, errors.New("not closed"))})
	if exitCode(err) != exitcode.IO || err.Error() != storage.ErrSync.Error()+"; not closed" {
		t.Errorf("exit %d: %q", exitCode(err), err)
	}
}
