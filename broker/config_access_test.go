package broker

import (
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage/vfs"
)

func TestConfigCheckFindsOpenAccess(t *testing.T) {
	dir, ca := t.TempDir(), testca.New(t)
	cert, key := ca.Issue(x509.Certificate{DNSNames: []string{"a.example"}}).Write(dir, "tls")
	authority := testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644)
	certs := fmt.Sprintf("tls-cert = %s\ntls-key = %s\n", cert, key)
	f := func(text string, code int, want string) {
		t.Helper()
		notes, got := checkText(t, "data-dir = "+dir+"/data\n"+text)
		if got != code || !strings.Contains(notes, want) || want == "" && notes != "" {
			t.Errorf("%q: exit %d, %q; want %d, %q", text, got, notes, code, want)
		}
	}

	f("kafka-listen = localhost:9092\npeer-listen = [::1]:7401", 0, "")
	f("listen = 0.0.0.0:7400", exitcode.Config, "cluster init")
	f("listen = 0.0.0.0:7400\nauth = ''", exitcode.Config, "listen 0.0.0.0:7400")
	f("listen = 0.0.0.0:7400\nauth = none", 0, "")
	f("kafka-listen = :9092", exitcode.Config, "the Kafka listener default :9092")
	f("kafka-listener = out listen=:9093", exitcode.Config, "the Kafka listener out :9093")
	f("tenants = shop@0.0.0.0:7402", exitcode.Config, "tenant shop")
	f("peers = 1@a:7401,2@b:7401", exitcode.Config, "the peer port a:7401")
	f("peer-listen = 127.0.0.1:7401\nreplica-listen = :7402", exitcode.Config, "replica-listen")
	f("http = :7480\nhttp-records = on", exitcode.Config, "http :7480")
	f(certs+"tls-listen = :7443", exitcode.Config, "tls-listen")
	f(certs+"tls-listen = :7443\ntls-client-ca = "+authority, 0, "") // it serves no stranger
	f(certs+"kafka-listener = a listen=:1 tls client-certs=optional client-ca="+authority, exitcode.Config, "listener a")

	f("http = 127.0.0.1:7480", 0, "show no records")
	f("http = 127.0.0.1:7480\nhttp-records = local", 0, "")

	both := certs + "auth = scram\nlisten =\ntls-listen = :7443\nkafka-listener = a listen=:1 tls sasl=plain client-ca=" + authority
	f(both, 0, "a client certificate is no login")
	f(both+" cert-login=true", 0, "")
	f(both+" cert-login=false", 0, "")
}

func TestConfigCheckReadsTheDataDirectory(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("canary"), 0o600)
	f := func(level coord.Level, auth, text string, code int, want string) {
		t.Helper()
		dir := t.TempDir()
		b, err := OpenManual(vfs.OS(), func(c *Config, env *Env) {
			c.DataDirs, c.Auth, c.AllowInsecureAuth, c.AdminPasswordFile, env.Level = []string{dir}, auth, true, password, level
		})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if notes, got := checkText(t, "data-dir = "+dir+"\n"+text); got != code || !strings.Contains(notes, want) {
			t.Errorf("%q at level %d with auth %q: exit %d, %q; want %d, %q", text, level, auth, got, notes, code, want)
		}
	}

	f(coord.MaxLevel, "scram", "", exitcode.Config, "this cluster requires logins")
	f(coord.MaxLevel, "scram", "auth = none", exitcode.Config, "cluster logins off")
	f(coord.MaxLevel, "scram", "auth = scram\nallow-insecure-auth = true", 0, "")
	f(feature.MinLevel, "", "listen = :7400", 0, "`teralog cluster upgrade` refuses")
	f(coord.MaxLevel, "", "listen = :7400", exitcode.Config, "cluster init")
}
