package pemfile

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
)

func newPair(t *testing.T) (cert, key string) {
	public, private, _ := ed25519.GenerateKey(nil)
	certDER, certErr := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("CERTIFICATE", certDER), encode("PRIVATE KEY", keyDER)
}

func TestSavedForms(t *testing.T) {
	cert, key := newPair(t)
	for name, save := range map[string]func(string) string{
		"clean":       func(s string) string { return s },
		"Notepad":     func(s string) string { return "\uFEFF" + strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":          func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"indented":    func(s string) string { return "  " + strings.ReplaceAll(s, "\n", " \n  ") },
		"no last LF":  strings.TrimSpace,
		"mark, no LF": func(s string) string { return "\uFEFF" + strings.TrimSpace(s) },
		"attributes":  func(s string) string { return "Bag Attributes\n    friendlyName: a\n" + s },
		"UTF-16":      func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
	} {
		chain := []byte(save(cert) + save(cert))
		certs, certsErr := Certificates(chain)
		_, poolErr := Pool(chain)
		pair, pairErr := KeyPair(chain, []byte(save(key)))
		_, keyErr := PrivateKey([]byte(save(key)))
		if err := errors.Join(certsErr, poolErr, pairErr, keyErr); err != nil || len(certs) != 2 || len(pair.Certificate) != 2 {
			t.Errorf("%s: %d certificates, a chain of %d: %v", name, len(certs), len(pair.Certificate), err)
		}
	}
}

func TestOtherBlocks(t *testing.T) {
	cert, key := newPair(t)
	both := []byte(key + cert)
	_, poolErr := Pool(both)
	_, pairErr := KeyPair(both, both)
	if err := errors.Join(poolErr, pairErr); err != nil {
		t.Errorf("a key and its certificate in one file: %v", err)
	}
	if certs, err := Certificates([]byte("# " + cert + cert)); len(certs) != 1 {
		t.Errorf("a CA that is commented out: %d certificates, %v", len(certs), err)
	}
}

func TestErrorsNameTheCause(t *testing.T) {
	cert, key := newPair(t)
	_, otherKey := newPair(t)
	f := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	certs := func(text string) error { _, err := Certificates([]byte(text)); return err }
	pool := func(text string) error { _, err := Pool([]byte(text)); return err }
	pair := func(cert, key string) error { _, err := KeyPair([]byte(cert), []byte(key)); return err }

	f(certs(cert+key), "holds a private key")
	f(certs(cert[:100]+"\n"+cert), "damaged or incomplete")
	f(pool(key), "holds a private key")
	f(pool("\x30\x82\x01"), "no certificate in PEM")
	f(pair(cert, ""), "private key file is empty")
	f(pair(cert, "\x30\x82"), "no private key in PEM")
	f(pair(cert, key[:60]), "private key file is damaged")
	f(pair(cert, string(pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")}))), "is encrypted")
	f(pair(cert, otherKey), "does not match")
	f(pair(key, cert), "switched")
}
