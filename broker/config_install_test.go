package broker

import (
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// checkText runs config check on a file in a folder of its own, and returns its warnings and its error as text.
func checkText(t *testing.T, text string, flags ...string) (notes string, code int) {
	var b strings.Builder
	file := testca.Write(t, t.TempDir(), "new.conf", []byte(text), 0o600)
	if err := ConfigCommand(t.Context(), append([]string{"check", file}, flags...), nil, io.Discard, &b); err != nil {
		return b.String() + err.Error(), exitCode(err)
	}
	return b.String(), 0
}

func TestConfigCheckBeforeTheInstallation(t *testing.T) {
	etc := t.TempDir()
	used, installed := filepath.Join(etc, "used"), filepath.Join(etc, "teralog.conf")
	line, stop := serving(t, used)
	c := dial(t, new(net.Dialer), said(t, line, "ready: listen"))
	createOn(t, c, "t", 1)
	c.Close()
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	id, _ := storage.DirID(vfs.OS(), used)
	if err := os.CopyFS(filepath.Join(etc, "copy"), os.DirFS(used)); err != nil {
		t.Fatal(err)
	}
	testca.New(t).Issue(x509.Certificate{}).Write(etc, "kafka")
	f := func(text string, code int, want string) {
		t.Helper()
		if notes, got := checkText(t, text, "--install-as", installed); got != code || !strings.Contains(notes, want) {
			t.Errorf("%q: exit %d, %q; want %d, %q", text, got, notes, code, want)
		}
	}

	f("auth = none\nkafka-listener = a listen=:9092 tls=true cert=$CONFIG_DIR/kafka.crt key=$CONFIG_DIR/kafka.key", 0, "")
	f("auth = none\nkafka-listener = a listen=:9092 tls=true cert=$CONFIG_DIR/other.crt key=$CONFIG_DIR/kafka.key", exitcode.Config, etc+"/other.crt")
	f("node = 2\ndata-dir = "+used, exitcode.Config, "belongs to node 1")

	testca.Write(t, etc, "teralog.conf", []byte("data-dir = "+used+","+etc+"/unmounted\n"), 0o600)
	f("data-dir = $CONFIG_DIR/used/", 0, "")
	f("data-dir = "+used+","+etc+"/new", 0, "")
	f("data-dir = $CONFIG_DIR/copy", 0, "")
	f("data-dir = $CONFIG_DIR/usde", exitcode.Config, used+", which holds data")
	f("# the default", exitcode.Config, "which holds data")
	f(fmt.Sprint("data-dir = $CONFIG_DIR/new\nlost-dirs = ", id), 0, "")

	for _, flags := range [][]string{{"--install-as"}, {"--install-as="}, {"--install-as", etc}} {
		if notes, code := checkText(t, "", flags...); code != exitcode.Usage {
			t.Errorf("%q: exit %d, %s", flags, code, notes)
		}
	}
}

func TestConfigCheckComparesAdvertisedNamesWithCertificates(t *testing.T) {
	dir, ca := t.TempDir(), testca.New(t)
	cert, key := ca.Issue(x509.Certificate{DNSNames: []string{"a.example"}}).Write(dir, "tls")
	own, ownKey := ca.Issue(x509.Certificate{DNSNames: []string{"*.public.example"}}).Write(dir, "own")
	f := func(text, want string) {
		t.Helper()
		notes, code := checkText(t, fmt.Sprintf("auth = none\ntls-listen = :7443\ntls-cert = %s\ntls-key = %s\n%s", cert, key, text))
		if code != 0 || !strings.Contains(notes, want) || want == "" && notes != "" {
			t.Errorf("%q: exit %d, %q; want %q", text, code, notes, want)
		}
	}
	public := fmt.Sprintf("kafka-listener = out listen=:9093 tls=true cert=%s key=%s advertise=", own, ownKey)

	f("", "")
	f("tls-advertise = A.example:7443", "")
	f("tls-advertise = b.example:7443", "tls-listen advertises b.example:7443, but its certificate is not valid for b.example (it has a.example")
	f("kafka-listen = :9092\nkafka-advertise = b.example:9092", "")
	f("kafka-listen = 10.0.0.1:9092\nkafka-tls = true", "the Kafka listener default advertises 10.0.0.1:9092")
	f(public+"a.public.example:9093", "")
	f(public+"a.example:9093", "the Kafka listener out advertises a.example:9093")
}
