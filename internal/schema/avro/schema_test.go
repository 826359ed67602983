package avro

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func mustParse(t *testing.T, text string, references ...string) *Schema {
	t.Helper()
	s, err := Parse(text, references...)
	if err != nil {
		t.Fatalf("Parse(%.200s): %v", text, err)
	}
	return s
}

// record returns a schema whose fields are named a, b, c and so on.
func record(name string, types ...string) string {
	var fields []string
	for i, typ := range types {
		fields = append(fields, fmt.Sprintf(`{"name":"%c","type":%s}`, 'a'+i, typ))
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func array(items string) string { return `{"type":"array","items":` + items + `}` }

func nestedArrays(n int) string {
	return strings.Repeat(`{"type":"array","items":`, n) + `"int"` + strings.Repeat("}", n)
}

func TestName(t *testing.T) {
	f := func(text, want string, references ...string) {
		t.Helper()
		if got := mustParse(t, text, references...).Name(); got != want {
			t.Fatalf("name of %s = %q, want %q", text, got, want)
		}
	}

	f(`"string"`, "string")
	f(`{"type":{"type":"long"}}`, "long")
	f(array(`"int"`), "array")
	f(`["null","int"]`, "union")
	f(`{"type":"error","name":"E","namespace":"n","fields":[]}`, "n.E")
	f(`{"type":"fixed","name":"a.F","namespace":"ignored","size":1}`, "a.F")
	f(record(".R"), "R")
	f(`"n.R"`, "n.R", record("n.R"))
	f(`{"type":"n.R"}`, "n.R", record("n.R"))
	f(`"map"`, "map", record("map")) // the names of complex types are not reserved
}

func TestNamespacesAndReferences(t *testing.T) {
	f := func(text, data, want string, references ...string) {
		t.Helper()
		got, err := mustParse(t, text, references...).AppendJSON(nil, []byte(data))
		if err != nil || string(got) != want {
			t.Fatalf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
	enum := func(attributes, symbol string) string {
		return `{"type":"enum","name":"E",` + attributes + `"symbols":["` + symbol + `"]}`
	}
	x, y, null := enum("", "X"), enum("", "Y"), enum(`"namespace":"",`, "Y")

	f(record("n.R", x, `"E"`, `"n.E"`), "\x00\x00\x00", `{"a":"X","b":"X","c":"X"}`)
	f(record("n.R", null, `"E"`), "\x00\x00", `{"a":"Y","b":"Y"}`)
	f(record("n.R", x, null, `"E"`, `".E"`), "\x00\x00\x00\x00", `{"a":"X","b":"Y","c":"X","d":"Y"}`)
	f(record("n.R", record("m.S"), x, `"n.E"`), "\x00\x00", `{"a":{},"b":"X","c":"X"}`) // m ends with S
	f(`"E"`, "\x00", `"X"`, x, x)
	f(`["A","B"]`, "\x02\x00", `{"B":{"a":"X"}}`, record("A", x), record("B", x))
	f(record("R", `"A"`, `"E"`), "\x00\x00", `{"a":{"a":"X"},"b":"Y"}`, x, record("A", `"E"`), y)
}

func TestParseErrors(t *testing.T) {
	f := func(text, want string, references ...string) {
		t.Helper()
		if s, err := Parse(text, references...); s != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("Parse(%.200s) = %v, %v; want error %q", text, s, err, want)
		}
	}

	f(`"int" x`, "not valid JSON")
	f(`{}`, "type is missing")
	f(`{"type":"map"}`, "type is missing")
	f(`"int"`, `referenced schema 2: unknown type "X"`, `"int"`, `"X"`)
	f(record("n.R", `"X"`), `field "a" of "n.R": unknown type "n.X"`)
	f(`[{"type":["int"]}]`, "another union")
	f(record(""), "missing or reserved name")
	f(record("n.int"), "missing or reserved name")
	f(record("R", record("R")), "defined twice")
	f(`{"type":"record","name":"R"}`, "no list of fields")
	f(`{"type":"record","name":"R","fields":[1]}`, "missing or repeated field")
	f(strings.Replace(record("R", `"int"`, `"int"`), `"b"`, `"a"`, 1), "missing or repeated field")
	f(`{"type":"enum","name":"E","symbols":[1,"A"]}`, "list of symbols")
	f(`{"type":"fixed","name":"F","size":1.5}`, "no valid size")
	f(nestedArrays(101), "limit of 100 levels")
	f(strings.Repeat(`{"type":`, 200)+`"int"`+strings.Repeat("}", 200), "limit of 100 levels")
	f(record(strings.Repeat("n", 1001)), "limit of 1000 bytes")
	f(decimal(1001, 0), "limit of 1000 digits")
}

func TestParsedSizeIsBounded(t *testing.T) {
	f := func(want error, text string, references ...string) {
		t.Helper()
		if _, err := Parse(text, references...); !errors.Is(err, want) {
			t.Errorf("%.60s: got %v, want %v", text, err, want)
		}
	}
	union := func(branches int) string { return "[" + strings.Repeat(`"int",`, branches) + `"int"]` }

	f(nil, union(20_000))
	f(errMemory, union(40_000))
	f(errMemory, union(20_000), union(20_000))
	f(errMemory, `{"type":"enum","name":"E","symbols":[`+strings.Repeat(`"",`, 100_000)+`""]}`)
	f(errTokens, `{"type":"int","unused":[`+strings.Repeat(`{"":0},`, maxTokens/4)+`0]}`)
}
