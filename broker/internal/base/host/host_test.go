package host

import (
	"io/fs"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestFallbacksAreLoggedWithTheirFix(t *testing.T) {
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, nil))
	f := func(got, want string, logged bool) {
		t.Helper()
		if got != want || strings.Contains(out.String(), "fix=") != logged {
			t.Errorf("got %q, want %q; log: %s", got, want, &out)
		}
		out.Reset()
	}
	interfaces := func(err error, ips ...string) func() ([]net.Addr, error) {
		return func() (addrs []net.Addr, _ error) {
			for _, ip := range ips {
				addrs = append(addrs, &net.IPNet{IP: net.ParseIP(ip)})
			}
			return addrs, err
		}
	}
	f(bootID(func() (string, error) { return "id", nil }, log), "id", false)
	f(bootID(func() (string, error) { return "", fs.ErrNotExist }, log), "", true)
	f(address(interfaces(nil, "127.0.0.1", "192.0.2.1"), log), "192.0.2.1", false)
	f(address(interfaces(nil, "127.0.0.1"), log), "127.0.0.1", true)
	f(address(interfaces(fs.ErrPermission), log), "127.0.0.1", true)
}
