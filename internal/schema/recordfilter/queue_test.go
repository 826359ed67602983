package recordfilter

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestQueueFilter(t *testing.T) {
	// A record is its key and its headers, separated by semicolons.
	f := func(setting, record string, want bool) {
		t.Helper()
		filter, err := ParseQueueFilter(setting)
		parts := strings.Split(record, ";")
		r := &Record{Record: wire.Record{Key: []byte(parts[0])}}
		for _, h := range parts[1:] {
			name, value, _ := strings.Cut(h, "=")
			r.Headers = append(r.Headers, wire.Header{Key: []byte(name), Value: []byte(value)})
		}
		var reader Reader
		if reader.Reset(r); err != nil || filter.Passes(&reader) != want {
			t.Errorf("%s for %q: want %v; the error is %v", setting, record, want, err)
		}
	}

	f("none", "k", true)
	f("header.t=paid", "k;t=paid", true)
	f("header.t=paid", "k;t=created;t=paid", true)
	f("header.t=paid", "k;t=Paid", false)
	f("header.t=paid", "k", false)
	for _, either := range []string{"header.t=paid,refunded", "header.t=paid , refunded", "header.t=paid,header.t=refunded", `header.t="paid","refunded"`, "header.t~aid,fund"} {
		f(either, "k;t=paid", true)
		f(either, "k;t=refunded", true)
		f(either, "k;t=created", false)
	}
	f("header.t=a,b, header.r=eu,key~order", "order-1;t=b;r=eu", true)
	f("header.t=a,b, header.r=eu,key~order", "order-1;t=b;r=us", false)
	f("header.t=a,b, header.r=eu,key~order", "cart-1;t=b;r=eu", false)
	f(`header.city="Paris, TX"`, "k;city=Paris, TX", true)
	f(`header.city="Paris, TX"`, "k;city=Paris", false)
	f(`header.t="new order","","\xe9=="`, "k;t=new order", true)
	f(`header.t="new order","","\xe9=="`, "k;t=", true)
	f(`header.t="new order","","\xe9=="`, "k;t=\xe9==", true)
	f("key-hex=6b,6c", "l", true)
	f("key.tenant=a", `{"tenant":"a"}`, true)
	f("key.tenant=a", `{"tenant":"b"}`, false)

	// What the broker cannot read goes to the worker.
	const framed = "\x00\x00\x00\x00\x07\x02b"
	f("key.tenant=a", `{"tenant":`, true)
	f("key.tenant=a", framed, true)
	f("key=a", framed, true)
	f("key-hex=61", framed, false)
	f("key=a,header.t=paid", framed, false)
}

func TestQueueFilterRefusesWhatCouldMeanOtherwise(t *testing.T) {
	for want, settings := range map[string][]string{
		"or conditions on key": {"", "paid", "eventType=paid", "value.total=1", "header.t=a,value=b", "header=a", "header.=a", "Header.t=a", "key =a", "offset=1"},
		"without spaces":       {"header.t = paid", "header.t!=paid", "header.n>=3"},
		"no others":            {"header.t^=a", "header.t*=a"},
		"by commas": {"header.t=a|b", "header.t=a;header.r=b", "header.t=a header.r=b", "header.t=a && key=b", "header.t=a OR b", "header.t==a",
			"header.t=order.*", "header.t='a'", "header.t=“a”", "header.t=[a,b]", "header.t=a，b",
			"header.t=!a", "key~^a", "key~a$", "header.t=a b", "header.t=a,header.r", "header.t=a,header.n>5"},
		"is missing":  {"header.t=", "header.t=a,", "header.t=a,,b"},
		"whole value": {`header.t="a`, `header.t=a"b"`, `header.t="a" "b"`},
		"doubled":     {`header.t="\q"`},
		"invisible":   {"\uFEFFheader.t=a", "header.t=a\u200b", "header.t=a\u00a0", "header.t=a\nheader.r=b", "header.t=\xe9"},
		"every":       {`header.t~""`},
		"hex":         {"key-hex=xy"},
	} {
		for _, setting := range settings {
			if f, err := ParseQueueFilter(setting); f != nil || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want an error with %q", setting, err, want)
			}
		}
	}
}

func TestQueueFilterIncludes(t *testing.T) {
	f := func(wide, narrow string, want bool) {
		t.Helper()
		a, _ := ParseQueueFilter(wide)
		b, _ := ParseQueueFilter(narrow)
		if a.Includes(b) != want {
			t.Errorf("%q includes %q: want %v", wide, narrow, want)
		}
	}

	f("none", "none", true)
	f("none", "key=a", true)
	f("key=a", "none", false)
	f("key=b,a", "key=a", true)
	f("key=a", "key=a,b", false)
	f("key=a", "header.t=b,key=a", true)
	f("header.t=b,key=a", "key=a", false)
	f("key=a", "key~a", false)
}
