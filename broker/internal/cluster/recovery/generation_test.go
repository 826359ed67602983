package recovery

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

var sample = Generation{Cluster: wire.UUID{1}, ID: wire.UUID{2}, Time: 3, Index: 4, Node: 5, Dir: wire.UUID{6}, Ancestors: []wire.UUID{{}}, Survivors: []wire.UUID{{7}}}

func TestFrozenGeneration(t *testing.T) {
	frozen, _ := hex.DecodeString("544c4701010000000000000000000000000000000200000000000000000000000000000003000000000000000400000000000000050000" +
		"0006000000000000000000000000000000010000000000000000000000000000000001070000000000000000000000000000000f7e8b97")
	if g, err := decode(frozen); err != nil || !reflect.DeepEqual(g, sample) || !bytes.Equal(sample.encode(), frozen) {
		t.Fatalf("%#v: %v", g, err)
	}
	for i := range frozen {
		damaged := bytes.Clone(frozen)
		damaged[i] ^= 0x80
		for _, b := range [][]byte{damaged, frozen[:i]} {
			if _, err := decode(b); err == nil {
				t.Fatalf("accepted %x", b)
			}
		}
	}
}

func TestSupersedes(t *testing.T) {
	f := func(a, b Generation, want bool) {
		t.Helper()
		if a.supersedes(b) != want || b.supersedes(a) {
			t.Fatalf("%#v against %#v", a, b)
		}
	}

	f(sample, sample, false)
	f(sample, Generation{Cluster: wire.UUID{9}}, false)
	f(sample, Generation{Cluster: sample.Cluster}, true)
	f(Generation{Cluster: sample.Cluster, ID: wire.UUID{1}, Time: 4}, sample, true)
	f(Generation{Cluster: sample.Cluster, ID: wire.UUID{1}, Ancestors: []wire.UUID{{}, sample.ID}}, sample, true) // whatever the clocks say
}

type writtenAt time.Duration

func (writtenAt) Fresh() bool      { return false }
func (w writtenAt) Written() int64 { return time.Duration(w).Milliseconds() }

func TestWhoRejoins(t *testing.T) {
	f := func(generation, dir byte, m Metadata, want bool) {
		t.Helper()
		if why := sample.excludes(Generation{ID: wire.UUID{generation}}, wire.UUID{dir}, m); (why == "") != want {
			t.Fatalf("excluded because %q", why)
		}
	}

	f(0, 7, writtenAt(0), true)
	f(0, 8, NoMetadata{}, true)
	f(0, 8, writtenAt(0), false)
	f(9, 7, writtenAt(0), false)
	f(0, 7, writtenAt(2*time.Hour), false)
}
