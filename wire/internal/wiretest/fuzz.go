package wiretest

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/teralog/teralog/wire"
)

// Fuzz gives any bytes to the decoder of every message. None panics,
// and what one accepts it encodes to the same bytes again.
func (s Suite) Fuzz(f *testing.F) {
	var all []wire.Message
	for _, r := range s.apis() {
		all = append(all, s.NewRequest(r.API), s.NewResponse(r.API))
	}
	for i, m := range s.samples(f) {
		f.Add(uint8(i), m.AppendTo(nil, 0))
	}
	f.Fuzz(func(t *testing.T, which uint8, body []byte) {
		m := blank(all[int(which)%len(all)])
		var r wire.Reader
		err := wire.DecodeBody(&r, m, 0, body)
		if err != nil {
			if !errors.Is(err, wire.ErrCorrupt) {
				t.Fatalf("%s: %v", nameOf(m), err)
			}
			return
		}
		again := m.AppendTo(nil, 0)
		if m.API() == wire.APIHello { // may have skipped a tail
			body = body[:min(len(body), len(again))]
		}
		if !bytes.Equal(again, body) {
			t.Fatalf("%s: accepted %x, encoded again %x", nameOf(m), body, again)
		}
	})
}

// FuzzListed gives any bytes to the decoders of Listed. It compares values, since a map has more than one encoding.
func (s Suite) FuzzListed(f *testing.F) {
	all := s.Listed
	for i, m := range all {
		f.Add(uint8(i), m.AppendTo(nil, 0))
	}
	f.Fuzz(func(t *testing.T, kind uint8, body []byte) {
		m := blank(all[int(kind)%len(all)])
		if wire.DecodeBody(new(wire.Reader), m, 0, body) != nil {
			return
		}
		again := blank(m)
		if err := wire.DecodeBody(new(wire.Reader), again, 0, m.AppendTo(nil, 0)); err != nil || !reflect.DeepEqual(again, m) {
			t.Fatalf("got %+v, %v; want %+v", again, err, m)
		}
	})
}
