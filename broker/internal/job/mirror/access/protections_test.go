package access

import "testing"

func TestMissingProtections(t *testing.T) {
	f := func(source, here string, want int) {
		t.Helper()
		if got := missing([]string{source}, []string{here}); len(got) != want {
			t.Errorf("the source has %q, and this cluster %q: got %q", source, here, got)
		}
	}
	f("peer-ca", "peer-ca", 0)
	f("peer-ca", "http-tls", 1)
	f("oidc-roles-claim = roles", "oidc-roles-claim = groups", 1)
	f(trailKeptFor+"365d", trailKeptFor+"30d", 1)
	f(trailKeptFor+"30d", trailKeptFor+"365d", 0)
	f(trailKeptFor+"30d", trailKeptFor+forever, 0)
	f(trailKeptFor+forever, trailKeptFor+"365d", 1)
}
