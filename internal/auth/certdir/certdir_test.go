package certdir

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/text/pemfile"
)

const year = 365 * 24 * time.Hour

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if got := fmt.Sprint(err); !strings.Contains(got, text) {
		t.Errorf("got %s, want %q", got, text)
	}
}

func newDir(t *testing.T) Dir {
	d := Dir(t.TempDir())
	wantError(t, d.Create(now), "<nil>")
	must(d.Issue(ForBroker(1, "a.example", "::1"), now, year))
	must(d.Issue(must(ForClient("shop")), now, year))
	return d
}

// verify checks a folder's key and certificate against the CAs in a file.
func verify(d Dir, folder string, cas []byte, o x509.VerifyOptions) error {
	pair, err := tls.LoadX509KeyPair(d.Path(folder, CertFile), d.Path(folder, KeyFile))
	if err != nil {
		return err
	}
	o.Roots = x509.NewCertPool()
	o.Roots.AppendCertsFromPEM(cas)
	_, err = pair.Leaf.Verify(o)
	return err
}

func TestIssue(t *testing.T) {
	d := newDir(t)
	cas := must(os.ReadFile(d.Path("node1", CAFile)))
	wantError(t, verify(d, "node1", cas, x509.VerifyOptions{DNSName: "a.example", CurrentTime: now.Add(-time.Hour)}), "<nil>")
	wantError(t, verify(d, "node1", cas, x509.VerifyOptions{DNSName: "::1", CurrentTime: now}), "<nil>")
	wantError(t, verify(d, "clients/shop", cas, x509.VerifyOptions{CurrentTime: now}), "incompatible key usage")

	wantError(t, d.Create(now), "not empty")
	_, err := d.Issue(ForBroker(1, "b"), now, year)
	wantError(t, err, "exists")
	_, err = d.Issue(ForBroker(2, "b"), now.Add(11*year), year)
	wantError(t, err, "check the clock")
	if e := must(d.Issue(ForBroker(2, "b"), now.Add(9*year), 5*year)); !e.Expires.Equal(now.Add(CALifetime)) {
		t.Errorf("a certificate expires at %v, after its CA", e.Expires)
	}
	for _, user := range []string{"..", "../node1", `a\b`, "CN=x,O=y"} {
		e := must(d.Issue(must(ForClient(user)), now, year))
		if name, _ := strings.CutPrefix(e.Folder, "clients/"); e.Name != user || strings.ContainsAny(name, `/\`) || name[0] == '.' {
			t.Errorf("user %q got the name %q in the folder %q", user, e.Name, e.Folder)
		}
	}
}

func TestReplaceCA(t *testing.T) {
	d, later := newDir(t), now.Add(2*year) // the certificates have expired
	o := x509.VerifyOptions{DNSName: "a.example", CurrentTime: later}
	old := must(os.ReadFile(d.Path(CAFile)))
	wantError(t, os.RemoveAll(d.Path(KeysFolder)), "<nil>")
	_, err := d.Renew(nil, later, year)
	wantError(t, err, "the CA's key")

	if first, again := must(d.AddCA(later)), must(d.AddCA(later)); first.Name != again.Name {
		t.Errorf("a repeated call made %s after %s", again.Name, first.Name)
	}
	both := must(os.ReadFile(d.Path("clients/shop", CAFile)))
	wantError(t, verify(d, "node1", both, x509.VerifyOptions{CurrentTime: now}), "<nil>")
	must(d.Renew([]string{"node1"}, later, year))
	wantError(t, verify(d, "node1", both, o), "<nil>")
	wantError(t, verify(d, "node1", old, o), "unknown authority")
	_, err = d.RetireCA()
	wantError(t, err, "still needed by clients/shop")
	_, err = d.Renew([]string{"node7"}, later, year)
	wantError(t, err, "no certificate in the folder")

	must(d.Renew(nil, later, year))
	must(d.RetireCA())
	if cas := must(readCerts(d.Path("node1", CAFile))); len(cas) != 1 {
		t.Errorf("%d CAs are trusted at the end", len(cas))
	}
	wantError(t, verify(d, "node1", must(os.ReadFile(d.Path("node1", CAFile))), o), "<nil>")

	wantError(t, os.Rename(newDir(t).Path("node1"), d.Path("node9")), "<nil>")
	_, err = d.Renew(nil, later, year)
	wantError(t, err, "no CA in ca.crt has signed")
}

func FuzzHost(f *testing.F) {
	for _, s := range []string{"A.example.", "[::1]", "10.0.0.1", "a:1", "a\nauth = none", "0.0.0.0", "::ffff:0.0.0.0"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		host, err := ParseHost(s)
		if err != nil {
			return
		}
		if again, err := ParseHost(host); again != host || strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789.:_-") != "" {
			t.Fatalf("%q gives %q, and then %q, %v", s, host, again, err)
		}
	})
}

func FuzzCerts(f *testing.F) {
	d := Dir(f.TempDir())
	if err := d.Create(now); err != nil {
		f.Fatal(err)
	}
	f.Add(must(os.ReadFile(d.Path(CAFile))))
	f.Fuzz(func(t *testing.T, text []byte) {
		if certs, err := pemfile.Certificates(text); (err == nil) != (len(certs) > 0) {
			t.Fatalf("got %d certificates, %v", len(certs), err)
		}
	})
}
