package schemaregistry

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/schema/schemaregistry/registrytest"
	"github.com/teralog/teralog/sim/testca"
)

func TestCheck(t *testing.T) {
	f := func(s Settings, want string) {
		t.Helper()
		if got := fmt.Sprint(s.Check()); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%+v: got %s; want %s", s, got, want)
		}
	}
	f(Settings{}, "<nil>")
	f(Settings{URL: "http://r.test:8081/apis/ccompat/v7"}, "<nil>")
	f(Settings{URL: "https://r.test", User: "u", PasswordFile: "p", CA: "a", Cert: "c", Key: "k"}, "<nil>")
	f(Settings{URL: "http://127.0.0.1:1", User: "u", PasswordFile: "p"}, "<nil>")
	f(Settings{URL: "http://r.test", User: "u", PasswordFile: "p"}, "requires an https URL")
	f(Settings{URL: "http://r.test", CA: "a"}, "require an https URL")
	f(Settings{URL: "https://u:secret@r.test"}, "takes no login")
	f(Settings{URL: "https://r.test", User: "u"}, "require each other")
	f(Settings{URL: "https://r.test", Key: "k"}, "require each other")
	f(Settings{CA: "a"}, "require schema-registry")
	for _, url := range []string{"r.test:8081", "ftp://r.test", "https://", "https://a.test,https://b.test", "https://r.test/?x"} {
		f(Settings{URL: url}, "expected one URL")
	}
}

func TestLogin(t *testing.T) {
	ca, dir, fake := testca.New(t), t.TempDir(), new(registrytest.Fake)
	stored := []byte(fake.Add("s", version{Text: `"string"`}) + avroString("a"))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "reader" || password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fake.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: ca.Pool(),
		Certificates: []tls.Certificate{ca.Issue(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}).TLS()}}
	server.StartTLS()
	defer server.Close()

	file := func(name, text string) string { return testca.Write(t, dir, name, []byte(text), 0o600) }
	good := Settings{URL: server.URL, User: "reader", PasswordFile: file("password", "\ufeffsecret\r\n"), CA: file("ca", string(ca.PEM()))}
	good.Cert, good.Key = ca.Issue(x509.Certificate{}).Write(dir, "client")
	f := func(change func(*Settings), want string) {
		t.Helper()
		c := Config{Settings: good, Dialer: &net.Dialer{}, Patience: time.Hour, ReadFile: func(_, path string, _ bool) ([]byte, error) { return os.ReadFile(path) }}
		change(&c.Settings)
		r := New(c)
		defer r.Close()
		if got := describe(r.Decoder(t.Context(), Budget{}).Decode(Subject{}, stored)); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("got %s; want %s", got, want)
		}
	}
	f(func(*Settings) {}, `"a" AVRO`)
	f(func(s *Settings) { s.PasswordFile = file("wrong", "no secret") }, "status 401")
	f(func(s *Settings) { s.CA = file("other", string(testca.New(t).PEM())) }, "unknown authority")
	f(func(s *Settings) { s.CA = s.PasswordFile }, "holds no certificate in PEM")
	f(func(s *Settings) { s.Cert, s.Key = "", "" }, "the schema registry failed")
	f(func(s *Settings) { s.Key = s.Cert }, "with schema-registry-key")
}
