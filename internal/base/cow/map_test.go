package cow

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestVersions compares every version, and its difference from an older one,
// with arrays, while the map grows past several chunks and empties again.
func TestVersions(t *testing.T) {
	const keys = 1500
	rng := rand.New(rand.NewPCG(1, 1))
	versions, models := []Map[int, int]{{}}, [][keys]int{{}}
	for round := range 60 {
		m, model := Fork(versions[round]), models[round]
		for n := range 60 {
			key, value := rng.IntN(keys), rng.IntN(1000)
			if round >= 30 {
				key, value = (round*60+n)%keys, 0
			}
			Set(&m, key, value)
			model[key] = value
		}
		versions, models = append(versions, m), append(models, model)
	}
	for n, m := range versions {
		old, from := rng.IntN(n+1), rng.IntN(keys)
		var want, got [3][]int // values, keys from on, differences
		for key, value := range models[n] {
			if Get(m, key) != value {
				t.Fatalf("version %d: key %d has %d, want %d", n, key, Get(m, key), value)
			}
			if value != 0 {
				want[0] = append(want[0], value)
			}
			if value != 0 && key >= from {
				want[1] = append(want[1], key)
			}
			if before := models[old][key]; before != value {
				want[2] = append(want[2], before, value)
			}
		}
		got[0] = slices.Collect(Values(m))
		for key := range From(m, from) {
			got[1] = append(got[1], key)
		}
		for before, after := range Diff(m, versions[old]) {
			got[2] = append(got[2], before, after)
		}
		if !slices.EqualFunc(got[:], want[:], slices.Equal) || Len(m) != len(want[0]) {
			t.Fatalf("version %d against %d:\n got %v\nwant %v", n, old, got, want)
		}
	}
}
