package console

import (
	"testing"

	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

func TestMatching(t *testing.T) {
	f := func(want bool, key, value, header string) {
		t.Helper()
		r := &wire.Record{Key: []byte("order-1"), Headers: []wire.Header{{Key: []byte("a"), Value: []byte{}}, {Key: []byte("a"), Value: []byte("x=1")}, {Key: []byte("n")}}}
		s := recordfilter.Selector{Filter: patterns(key, value, header)}
		if got, _ := s.Selects(&recordfilter.Record{Record: *r}); got != want {
			t.Fatalf("key %q, value %q, header %q: %v", key, value, header, got)
		}
	}

	f(true, "", "", "")
	f(true, "order-1", "", "")
	f(false, "order", "", "")
	f(false, "rder-1", "", "")
	f(true, "order*", "", "")
	f(false, "rder*", "", "")
	f(true, "*der*", "", "")
	f(true, "*-1", "", "")
	f(false, "*-2", "", "")
	f(true, "*", "", "")
	f(true, "**", "", "")
	f(false, "", "*", "") // the value is null
	f(true, "", "", "a")
	f(false, "", "", "b")
	f(true, "", "", "a=") // empty
	f(true, "", "", "a=x=1")
	f(true, "", "", "a=*1")
	f(false, "", "", "a=y")
	f(true, "", "", "n")
	f(false, "", "", "n=") // null is not empty
	f(false, "", "", "n=*")
}

func TestShowBytes(t *testing.T) {
	f := func(p string, limit int, text, hex string, cut bool) {
		t.Helper()
		s := preview([]byte(p), limit)
		got := "none"
		if s.Text != nil {
			got = *s.Text
		}
		if s.Hex != "" {
			text = "none"
		}
		if got != text || s.Hex != hex || s.Cut != cut || s.Size != len(p) {
			t.Fatalf("%q within %d: %q, %q, %+v", p, limit, got, s.Hex, s)
		}
	}

	f("", 10, "", "", false)
	f("abc", 3, "abc", "", false)
	f("abcd", 3, "abc", "", true)
	f("aä", 3, "aä", "", false)
	f("aäb", 2, "a", "", true)
	f("a€b", 3, "a", "", true)
	f("a€b", 4, "a€", "", true)
	f("a\xf0\x9f\x98\x80b", 4, "a", "", true)
	f("a\x00", 3, "", "6100", false)
	f("a\xff", 3, "", "61ff", false)
	f("a\xe2\x82", 3, "", "61e282", false) // the bytes end there, nothing was cut
	f("a\x1b[0m", 9, "", "611b5b306d", false)
	f("a\r\n\tb", 9, "a\r\n\tb", "", false)
	f("abc", 0, "", "", true)
	if preview(nil, 1) != nil {
		t.Fatal("null is something")
	}
}
