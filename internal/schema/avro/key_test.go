package avro

import (
	"math"
	"testing"
)

func TestAppendKey(t *testing.T) {
	const refused = ""
	f := func(schema, text, want string) {
		t.Helper()
		got, ok := mustParse(t, schema).AppendKey([]byte("dst"), text)
		if string(got) != "dst"+want || ok != (want != refused) {
			t.Fatalf("%s of %q: got %q, %t; want %q", schema, text, got, ok, "dst"+want)
		}
	}

	f(`"string"`, "foo", "\x06foo")
	f(`"string"`, "", "\x00")
	f(`"string"`, "\xff", refused)
	f(logical("string", "uuid"), uuidText, str(uuidText))
	f(logical("string", "uuid"), "foo", refused)
	f(fixed(16, "uuid"), uuidText, uuidRaw)
	f(fixed(16, "uuid"), uuidText[:35]+"g", refused)
	f(fixed(16, ""), uuidText, refused)
	f(`"int"`, "-64", "\x7f")
	f(`"int"`, "2147483648", refused)
	f(`"long"`, "2147483648", long(1<<31))
	f(`"long"`, "9223372036854775808", refused)
	f(`"long"`, "+1", refused)
	f(`"long"`, "", refused)
	f(logical("int", "date"), "20484", refused)
	f(`"float"`, "0.1", float(0.1))
	f(`"float"`, "1e39", refused)
	f(`"float"`, "NaN", "\x00\x00\xc0\x7f")
	f(`"double"`, "NaN", "\x00\x00\x00\x00\x00\x00\xf8\x7f")
	f(`"double"`, "-Infinity", double(math.Inf(-1)))
	f(`"double"`, "inf", refused)
	f(suit, "HEARTS", "\x02")
	f(suit, "CLUBS", refused)
	f(`["null","int"]`, "7", "\x02\x0e")
	f(`["null","int","string"]`, "7", refused) // two branches show this text
	f(`["null","int"]`, "null", refused)
	f(`"bytes"`, "a", refused)
	f(record("R", `"string"`), "a", refused)

	pair := record("R", `"long"`, `["string","null"]`)
	f(pair, `{"a":9007199254740993,"b":"\u00e9"}`, long(9007199254740993)+"\x00"+str("é"))
	f(pair, `{ "b": null, "a": 1 }`, "\x02\x02")
	f(pair, `{"a":1,"b":"null"}`, "\x02\x00"+str("null"))
	f(pair, `{"a":null,"b":null}`, refused)
	f(pair, `{"a":"1","b":null}`, refused)
	f(pair, `{"a":1,"b":1}`, refused)
	f(pair, `{"a":1}`, refused)
	f(pair, `{"a":1,"c":null}`, refused)
	f(record("R", array(`"int"`)), `{"a":[]}`, refused) // the writer chooses the blocks
}
