package tenants

import (
	"math/rand/v2"
	"testing"

	"github.com/teralog/teralog/internal/api/manageapi"
)

// Brokers take turns with their rounds, and each writes all that it may at random moments.
func TestOvershoot(t *testing.T) {
	const limit, batch = 1 << 20, 500
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		n, apart := 1+random.Int64N(9), seed%3 == 0
		gates, used := make([]gate, n), int64(0)
		for turn := range 200 * n {
			g := &gates[turn%n]
			g.limit = limit
			if apart { // no broker hears another
				g.update(reading{used: g.charged, brokers: n, silent: n - 1}, g.charged, 0)
			} else {
				g.update(reading{used: used, brokers: n}, g.charged, 0)
			}
			for range random.Int64N(2 * n) {
				for g := &gates[random.Int64N(n)]; g.check(false, true) == admitted; used += batch {
					g.charged += batch
				}
			}
		}
		if used < limit || used > limit*102/100+2*n*batch {
			t.Fatalf("seed %d: %d brokers admitted %d bytes; the limit is %d", seed, n, used, limit)
		}
	}
}

func TestSeriesAreBounded(t *testing.T) {
	rows := make([]manageapi.TenantRow, maxSeries+50)
	for i := range rows {
		rows[i].StoredBytes = 2
	}
	got := capped(rows)[maxSeries:]
	if want := (manageapi.TenantRow{Tenant: others, StoredBytes: 100}); len(got) != 1 || got[0] != want {
		t.Fatalf("got %v, want only %v", got, want)
	}
}
