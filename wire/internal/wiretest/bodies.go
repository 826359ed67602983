package wiretest

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// frozenBodies compares each sample with its frozen bytes, and decodes them to
// the sample again, into a fresh message and into a used one.
func (s Suite) frozenBodies(t *testing.T) {
	for _, m := range s.samples(t) {
		name := filepath.Join(s.Dir, "v0", nameOf(m)+".hex")
		got := m.AppendTo(nil, 0)
		if _, err := os.Stat(name); *update && os.IsNotExist(err) {
			if err := os.WriteFile(name, []byte(wrap(hex.EncodeToString(got))), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		file, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		frozen, err := hex.DecodeString(strings.ReplaceAll(string(file), "\n", ""))
		if err != nil {
			t.Fatal(err)
		}
		if string(got) != string(frozen) {
			t.Errorf("%s:\n   got %x\nfrozen %x", nameOf(m), got, frozen)
		}

		back, used := blank(m), blank(m)
		if err := wire.DecodeBody(new(wire.Reader), back, 0, frozen); err != nil || !reflect.DeepEqual(back, m) {
			t.Errorf("%s: decoded %+v (%v), want %+v", nameOf(m), back, err, m)
		}
		for range 2 {
			err = wire.DecodeBody(new(wire.Reader), used, 0, frozen)
		}
		if err != nil || string(used.AppendTo(nil, 0)) != string(frozen) {
			t.Errorf("%s: decoded twice into one message: %+v (%v)", nameOf(m), used, err)
		}
	}
}

// wrap breaks s into lines of 80.
func wrap(s string) string {
	var b strings.Builder
	for len(s) > 80 {
		b.WriteString(s[:80] + "\n")
		s = s[80:]
	}
	return b.String() + s + "\n"
}

// frozenListed compares each version of Listed with its line, and decodes the latest.
func (s Suite) frozenListed(t *testing.T) {
	file := filepath.Join(s.Dir, "brokerapi.txt")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	frozen := strings.Split(string(text), "\n")
	for _, m := range s.Listed {
		latest := m.API().MaxVersion()
		for v := range latest + 1 {
			if line := fmt.Sprintf("%s %d/v%d [%x]", nameOf(m), m.API(), v, m.AppendTo(nil, v)); !slices.Contains(frozen, line) {
				t.Errorf("%s lacks this line. Add it only if the version is new.\n%s", file, line)
			}
		}
		body, got := m.AppendTo(nil, latest), blank(m)
		if err := wire.DecodeBody(new(wire.Reader), got, latest, body); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("got %+v, %v; want %+v", got, err, m)
		}
		for n := range body {
			if wire.DecodeBody(new(wire.Reader), blank(m), latest, body[:n]) == nil {
				t.Errorf("%s accepts %d of its %d bytes", nameOf(m), n, len(body))
			}
		}
	}
}

// damaged cuts each sample at every byte, adds a byte, and sets
// each byte to other values: no panic, and what is accepted is canonical.
func (s Suite) damaged(t *testing.T) {
	for _, m := range s.samples(t) {
		good := m.AppendTo(nil, 0)
		f := func(body []byte, mustFail bool, what string, at int) {
			t.Helper()
			back := blank(m)
			err := wire.DecodeBody(new(wire.Reader), back, 0, body)
			if err != nil && !errors.Is(err, wire.ErrCorrupt) || err == nil && mustFail {
				t.Errorf("%s %s at byte %d: %v", nameOf(m), what, at, err)
			}
			if err == nil && string(back.AppendTo(nil, 0)) != string(body) {
				t.Errorf("%s %s at byte %d: accepted %x, encoded again %x", nameOf(m), what, at, body, back.AppendTo(nil, 0))
			}
		}
		limit := uint64(len(good) * (2*len(good) + 1<<10))
		size := s.Allocated(limit, func() {
			for at := range good {
				f(good[:at], true, "cut", at)
			}
		})
		if size > limit {
			t.Errorf("%s: the cuts took %d bytes, want at most %d", nameOf(m), size, limit)
		}
		if m.API() != wire.APIHello { // Hello skips what it does not know
			f(append(slices.Clone(good), 0), true, "with a byte more", len(good))
			for at := range good {
				for _, c := range []byte{0, 1, 0x7f, 0x80, 0xff, good[at] ^ 0x40} {
					bad := slices.Clone(good)
					bad[at] = c
					f(bad, false, "set", at)
				}
				f(slices.Concat(good[:at], []byte{good[at] | 0x80, 0}, good[at+1:]), false, "made not minimal", at)
			}
		}
	}
}
