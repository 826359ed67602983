package wiretest

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// filledMessage returns a valid message like m. Each value depends only on seed and the
// field's path, so a field that a later version adds does not change the others.
func filledMessage(m wire.Message, seed int) wire.Message {
	m = blank(m)
	fillValue(reflect.ValueOf(m).Elem(), fmt.Sprint(seed))
	switch m := m.(type) {
	case *wire.ProduceRequest:
		m.Acks = wire.AcksAll
		if m.Conditional {
			m.Batches, m.Routing = m.Batches[:1], m.Routing[:1]
		}
	case *wire.AlterMirrorRequest:
		if seed%2 == 1 {
			m.Action = wire.MirrorAcceptGaps
		}
	}
	return m
}

func fillValue(v reflect.Value, path string) {
	hash := fnv.New32a()
	hash.Write([]byte(path))
	n := 1 + hash.Sum32()%9973
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fillValue(v.Field(i), path+"."+v.Type().Field(i).Name)
		}
		if size, data := v.FieldByName("Bytes"), v.FieldByName("Data"); size.IsValid() && data.IsValid() {
			size.SetUint(uint64(data.Len()))
		}
	case reflect.Slice:
		length := 2
		if v.Type() == reflect.TypeFor[wire.Batch]() {
			length = wire.HeaderSize
		}
		v.Set(reflect.MakeSlice(v.Type(), length, length))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fillValue(v.Index(i), fmt.Sprint(path, i))
		}
	case reflect.String:
		v.SetString(fmt.Sprint(n))
	case reflect.Bool:
		v.SetBool(n%2 == 0)
	case reflect.Uint8:
		v.SetUint(uint64(n % 3)) // valid in every enumeration that is checked
	case reflect.Pointer: // never encoded
	default:
		v.Set(reflect.ValueOf(n).Convert(v.Type()))
	}
}

// eachVersion calls f with an empty message of each type, for each of its versions.
func (s Suite) eachVersion(f func(name string, m wire.Message, v wire.Version)) {
	for _, r := range s.apis() {
		for v := r.Min; v <= r.Max; v++ {
			for _, m := range []wire.Message{s.NewRequest(r.API), s.NewResponse(r.API)} {
				f(fmt.Sprintf("%s/v%d", nameOf(m), v), m, v)
			}
		}
	}
}

// frozenVersions guards the layouts, which an edit of a struct's fields would change.
// The flag -update adds new messages and versions, and changes no others.
func (s Suite) frozenVersions(t *testing.T) {
	file := filepath.Join(s.Dir, "versions.txt")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	frozen := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, sum, _ := strings.Cut(strings.TrimSpace(line), " ")
		frozen[name] = sum
	}
	s.eachVersion(func(name string, m wire.Message, v wire.Version) {
		var bodies []byte
		for seed := range 16 {
			bodies = filledMessage(m, seed).AppendTo(bodies, v)
		}
		switch got, want := fmt.Sprintf("%08x", crc32.ChecksumIEEE(bodies)), frozen[name]; {
		case want == "" && *update:
			text = fmt.Appendln(text, name, got)
		case want == "":
			t.Errorf("%s is new; run the test again with -update", name)
		case got != want:
			t.Errorf("%s: checksum %s, want %s; a new field needs a new version and wire:since", name, got, want)
		}
		delete(frozen, name)
	})
	for name := range frozen {
		if !s.ofOtherPackage(name) {
			t.Errorf("%s is no longer supported", name)
		}
	}
	if *update {
		if err := os.WriteFile(file, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// ofOtherPackage reports whether a name in versions.txt is for the other package's suite to check.
func (s Suite) ofOtherPackage(name string) bool {
	message, _, _ := strings.Cut(name, "/")
	return slices.ContainsFunc(wire.APIs(), func(r wire.APIRange) bool {
		api := r.API.String()
		return r.API.IsPeer() != s.Peer && (message == api+"Request" || message == api+"Response")
	})
}

// everyVersionDecodes checks the round trip, that a used message keeps nothing of a
// later version, and that no truncated body is accepted.
func (s Suite) everyVersionDecodes(t *testing.T) {
	s.eachVersion(func(name string, m wire.Message, v wire.Version) {
		body := filledMessage(m, 0).AppendTo(nil, v)
		used := filledMessage(m, 1)
		for _, into := range []wire.Message{m, used} {
			if err := wire.DecodeBody(new(wire.Reader), into, v, body); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		if got := m.AppendTo(nil, v); !bytes.Equal(got, body) {
			t.Errorf("%s: encoded again %x, want %x", name, got, body)
		}
		latest := m.API().MaxVersion()
		if !bytes.Equal(used.AppendTo(nil, latest), m.AppendTo(nil, latest)) {
			t.Errorf("%s: decoded into a used message %+v, want %+v", name, used, m)
		}
		for at := range body {
			if err := wire.DecodeBody(new(wire.Reader), m, v, body[:at]); !errors.Is(err, wire.ErrCorrupt) {
				t.Errorf("%s cut at byte %d: got %v, want ErrCorrupt", name, at, err)
			}
		}
	})
}
