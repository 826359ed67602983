package cli

import (
	"crypto/x509"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testca"
)

// TestCommandsByTLS runs commands against a broker that asks for certificates.
func TestCommandsByTLS(t *testing.T) {
	dir, ca := t.TempDir(), testca.New(t)
	cert, key := ca.Issue(x509.Certificate{}).Write(dir, "tls")
	mine, mineKey := ca.Issue(x509.Certificate{}).Write(dir, "mine")
	authority := testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644)
	settings := inproc.Settings("tls-listen="+inproc.AnyPort,
		"tls-cert="+cert, "tls-key="+key, "tls-client-ca="+authority)
	config := inproc.Start(t, 1, settings).Nodes[0].Config
	t.Setenv("TERALOG_SERVERS", config.TLSListen)
	s := shell{t}

	s.fails("topic ls", "", exitUsage, "this address speaks TLS only (add --tls or --tls-ca)")
	s.fails("topic ls --tls", "", exitUnreachable, "unknown authority (--tls-ca")
	s.fails("topic ls --tls-ca "+authority+" --tls-server-name elsewhere", "", exitUnreachable, "not elsewhere (--tls-ca")
	s.fails("topic ls --tls-ca "+authority, "", exitUnreachable, "certificate required")
	s.fails("topic ls --tls-cert "+mine, "", exitUsage, "needs its key")
	s.fails("topic ls --servers "+config.Listen+" --tls-ca "+authority, "", exitUsage, "does not speak TLS at this address")
	flags := " --tls-ca " + authority + " --tls-cert " + mine + " --tls-key " + mineKey
	s.run("topic create t"+flags, "")
	t.Setenv("TERALOG_CLIENT_TLS_CA", authority)
	t.Setenv("TERALOG_CLIENT_TLS_CERT", mine)
	t.Setenv("TERALOG_CLIENT_TLS_KEY", mineKey)
	if out := s.run("produce t", "one\ntwo\n"); out != "t/0@0\nt/0@1\n" {
		t.Errorf("produce printed %q", out)
	}
	if out := s.run("consume t --until-end -o jsonl", ""); strings.Count(out, "\n") != 2 {
		t.Errorf("consume printed %q", out)
	}
	s.run("offsets t", "")
}
