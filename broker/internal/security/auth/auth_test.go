package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// signedBy returns a client-final message with a correct proof for any text,
// and the exchange that expects the nonce "cliSRV".
func signedBy(text string) (*scram, string) {
	clientKey := make([]byte, sha256.Size)
	stored := sha256.Sum256(clientKey)
	s, _ := parseClientFirst("n,,n=user,r=cli")
	s.challenge(wire.Verifier{Mechanism: wire.SCRAMSHA256, StoredKey: stored[:]}, "SRV")
	h := hmac.New(sha256.New, stored[:])
	io.WriteString(h, s.transcript+","+text)
	return s, text + ",p=" + base64.StdEncoding.EncodeToString(h.Sum(nil))
}

func FuzzClientFinal(f *testing.F) {
	for _, text := range []string{"c=biws,r=cliSRV", "c=biws,r=clicliSRV", "c=biws,r=xcliSRV", "c=biws,r=cliOLD", "c=biws,r=cli", "c=eSws,r=cliSRV", "r=cliSRV,c=biws", "c=biws,r=cliSRV,x=1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s, message := signedBy(text)
		if _, ok := s.finish(message); ok != (text == "c=biws,r=cliSRV" || text == "c=biws,r=clicliSRV") {
			t.Fatalf("%q accepted: %v", text, ok)
		}
		if _, ok := s.finish("c=biws,r=cliSRV,p=" + text); ok {
			t.Fatalf("%q passed as a proof", text)
		}
	})
}

func FuzzFirstMessage(f *testing.F) {
	for message, want := range map[string]bool{
		"n,,n=a=2Cb,r=x": true, "y,a=u,n=u,r=x": true, "\x00u\x00p": true, "u\x00u\x00p": true,
		"n,a=admin,n=u,r=x": false, "p=tls-unique,,n=u,r=x": false, "n,,m=x,n=u,r=x": false, "n,,n=a=b,r=x": false,
		"n,,n=u,r=": false, "n,,r=x,n=u": false, "admin\x00u\x00p": false, "\x00u\x00p\x00": false,
	} {
		_, isSCRAM := parseClientFirst(message)
		if _, _, isPlain := parsePlain(message); (isSCRAM || isPlain) != want {
			f.Errorf("%q: want accepted = %v", message, want)
		}
		f.Add(message)
	}
	f.Fuzz(func(t *testing.T, message string) {
		if s, ok := parseClientFirst(message); ok && message != s.header+"n="+escapeName(s.user)+",r="+s.clientNonce {
			t.Fatalf("%q parsed as %+v", message, s)
		}
		if user, password, ok := parsePlain(message); ok && strings.TrimPrefix(message, user) != "\x00"+user+"\x00"+password {
			t.Fatalf("%q parsed as %q", message, user)
		}
	})
}

func TestCertificatePrincipal(t *testing.T) {
	f := func(field, want string, commonNames ...string) {
		t.Helper()
		c := &x509.Certificate{DNSNames: []string{"host"}}
		for _, name := range commonNames {
			c.Subject.Names = append(c.Subject.Names, pkix.AttributeTypeAndValue{Type: oidCommonName, Value: name})
		}
		if got, err := certificatePrincipal(c, field); got != want || (err == nil) != (want != "") {
			t.Errorf("%s of %q: %q, %v", field, commonNames, got, err)
		}
	}
	f("cn", "alice", "alice")
	f("dns", "host", "alice")
	f("uri", "", "alice")
	f("cn", "")
	f("cn", "", "alice", "admin")
	f("cn", "", "*")
}

func TestThrottle(t *testing.T) {
	var th throttle
	var now mem.Now
	checked := func(host byte, user string, correct bool) (called bool) {
		th.attempt(netip.AddrFrom4([4]byte{10, 0, 0, host}), user, now, func() bool { called = true; return correct })
		return called
	}
	guesses := func(want int, guess func(byte) bool) {
		t.Helper()
		now.Mono += time.Hour
		for i := range byte(200) {
			if guess(i) != (int(i) < want) {
				t.Fatalf("guess %d, with a limit of %d", i, want)
			}
		}
	}
	checked(255, "alice", true)
	guesses(6, func(byte) bool { return checked(1, "alice", false) })
	guesses(51, func(i byte) bool { return checked(1, fmt.Sprint(i), false) })
	guesses(51, func(i byte) bool { return checked(i, "alice", false) })
	if !checked(255, "alice", true) {
		t.Fatal("guesses from elsewhere locked the user out")
	}
}

// TestSecretsCompareInConstantTime forbids the comparisons of bytes that return early.
func TestSecretsCompareInConstantTime(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	early := regexp.MustCompile(`(bytes|slices)\.(Equal|Compare)\(|DeepEqual|(?i:password|proof|signature|Key)\)? [!=]= (string\(|[a-z]+\b[^(])`)
	for _, name := range append(files, "../../../../wire/scram.go", "../../../../wire/login.go", "../../../../wire/rpc/login.go") {
		text, err := os.ReadFile(name)
		if found := early.Find(text); err != nil || found != nil && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s: %s %v", name, found, err)
		}
	}
}
