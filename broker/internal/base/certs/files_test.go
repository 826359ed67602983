package certs

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testca"
)

// TestKeyFiles reads files that are of use, and each kind that is not.
func TestKeyFiles(t *testing.T) {
	dir, ca := t.TempDir(), testca.New(t)
	now := time.Now()
	pair := ca.Issue(x509.Certificate{})
	cert, key := pair.Write(dir, "tls")
	authority := testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644)
	issued := func(c x509.Certificate) Files {
		cert, key := ca.Issue(c).Write(dir, "other")
		return Files{Cert: cert, Key: key}
	}
	f := func(files Files, want string) {
		t.Helper()
		k, err := files.read(now)
		switch {
		case want == "" && err != nil, want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("%+v: %v, want %q", files, err, want)
		case err == nil && (k.config.MinVersion != tls.VersionTLS12 || (files.ClientCA != "") != (k.config.ClientAuth == tls.RequireAndVerifyClientCert)):
			t.Errorf("%+v: TLS from %x on, client certificates %v", files, k.config.MinVersion, k.config.ClientAuth)
		}
	}

	f(Files{Cert: cert, Key: key}, "")
	f(Files{Cert: cert, Key: key, ClientCA: authority}, "")
	f(Files{Cert: cert + ".not", Key: key}, "tls-cert: open "+cert+".not: no such file")
	f(Files{Cert: cert, Key: dir}, "tls-key: "+dir+" is not a file")
	f(Files{Cert: key, Key: key}, "tls-cert "+key+" with tls-key "+key+": ")
	f(Files{Cert: cert, Key: issued(x509.Certificate{}).Key}, "private key does not match public key")
	f(issued(x509.Certificate{NotAfter: now.Add(-time.Second)}), `tls-cert `+filepath.Join(dir, "other.crt")+`: the certificate of "broker" expired at 20`)
	f(issued(x509.Certificate{NotBefore: now.Add(time.Minute)}), `the certificate of "broker" is not valid before 20`)
	f(issued(x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}), `the certificate of "broker" lacks the extended key usage serverAuth`)
	f(issued(x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}), "")

	old := ca.Issue(x509.Certificate{NotAfter: now.Add(-time.Hour)}).Cert
	f(Files{Cert: cert, Key: key, ClientCA: testca.Write(t, dir, "old.crt", old, 0o644)}, "tls-client-ca "+filepath.Join(dir, "old.crt")+": the certificate of")
	f(Files{Cert: cert, Key: key, ClientCA: testca.Write(t, dir, "both.crt", append(old, ca.PEM()...), 0o644)}, "")
	f(Files{Cert: cert, Key: key, ClientCA: testca.Write(t, dir, "none.crt", []byte("nothing"), 0o644)}, "holds no certificate")
	f(Files{Cert: cert, Key: key, ClientCA: testca.Write(t, dir, "key.crt", pair.Key, 0o644)}, "holds a private key")
	f(Files{Cert: testca.Write(t, dir, "large", make([]byte, maxFileBytes+1), 0o644), Key: key}, "has more than 1048576 bytes")

	f(Files{Cert: cert, Key: key, PeerCA: authority}, "")
	f(Files{Cert: cert, Key: key, PeerCA: authority + ".not"}, "peer-ca: open ")
	alone := issued(x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	alone.PeerCA = authority
	f(alone, "lacks the extended key usage clientAuth, which peer connections need")

	// A chain is as good as its worst certificate.
	f(Files{Cert: testca.Write(t, dir, "chain.crt", append(pair.Cert, old...), 0o644), Key: key}, "expired at")

	mode := func(m os.FileMode) Files {
		return Files{Cert: cert, Key: testca.Write(t, dir, "open.key", pair.Key, m)}
	}
	f(mode(0o400), "")
	f(mode(0o640), "open.key may be read or changed by others (its mode is 0640)")
	f(mode(0o604), "(its mode is 0604)")

	named := func(name string, m os.FileMode) Files {
		testca.Write(t, dir, "open.key", pair.Key, m)
		return Files{Cert: "credential:tls.crt", Key: "credential:" + name, Credentials: dir}
	}
	f(named("open.key", 0o600), "")
	f(named("open.key", 0o440), "") // as the service manager shows an access list
	f(named("open.key", 0o444), "(its mode is 0444)")
	f(named("", 0o600), "does not name a credential")
	f(named("..", 0o600), "does not name a credential")
	f(named("../x", 0o600), "does not name a credential")
	f(Files{Cert: "credential:tls.crt", Key: key}, "tls-cert: credential:tls.crt: no credentials are available")
}
