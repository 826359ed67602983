package protobuf

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func compiled(t testing.TB, text string) string {
	t.Helper()
	file, err := Compile(text)
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

const orderText = "\ufeff" + `// A comment; with { and "
syntax = 'proto' "3"; /* another
*/ package shop;
import public "other.proto";
option (file.note) = { text: "}" list: [1, -2.5e-3] nested < a: 1 > };
service Orders { rpc Get(Order) returns (stream Order) { option (http) = { get: "/{id}" }; } }
message Order {
	option deprecated = true;
	reserved 20 to max, 15; reserved "old";
	int32 item_count = 0x1 [deprecated = true, (meta).params = { key: "a", value: "]" }];
	optional string note = 02 [json_name = "n\x6fté"];
	map < string, .shop.Order.State > states = 3;
	oneof contact { option (required) = true; int32 code = 4; Part part = 5; };
	repeated shop.
		Order.Part parts = 6;
	enum State { option allow_alias = true; NEW = 0; LOST = -1 [deprecated = true]; reserved 5; }
	message Part { sint32 n = 1; }
	bool message = 7;
}`

func TestCompile(t *testing.T) {
	var m *Message
	f := func(data, want string) {
		t.Helper()
		wantJSON(t, m, data, want)
	}

	m = firstMessage(t, compiled(t, orderText))
	f(num(1, 0)+str(2, ""), `{"noté":""}`)
	f(num(1, 2)+num(7, 1), `{"itemCount":2,"message":true}`)
	f(str(3, str(1, "a")+num(2, -1)), `{"states":{"a":"LOST"}}`)
	f(str(5, "")+num(4, 0), `{"code":0}`)
	f(str(6, num(1, 1)), `{"parts":[{"n":-1}]}`)

	m = firstMessage(t, compiled(t, `message A {
		required int32 n = 1 [default = -1];
		repeated group Item = 2 { optional string s = 1; }
		extensions 100 to 199 [verification = UNVERIFIED];
	}
	extend A { optional int32 more = 100; }`))
	f(num(1, 0)+group(2, str(1, "x"))+num(100, 1), `{"n":0,"item":[{"s":"x"}],"[more]":1}`)

	m = firstMessage(t, compiled(t, `edition = "2024"; option features.field_presence = IMPLICIT;
		export message A {
			int32 a = 1;
			int32 b = 2 [features.field_presence = EXPLICIT];
			A c = 3 [features = { message_encoding: DELIMITED }];
			local enum E { X = 0; }
		}`))
	f(num(1, 0)+num(2, 0)+group(3, ""), `{"b":0,"c":{}}`)

	// Registries write this for a schema that was registered as a descriptor.
	m = firstMessage(t, compiled(t, `syntax = "proto3"; message A {
		repeated .A.MEntry m = 1;
		message MEntry { option map_entry = true; string key = 1; int32 value = 2; }
	}`))
	f(str(1, str(1, "k")), `{"m":{"k":0}}`)
}

func TestCompileErrors(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if _, err := Compile(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %s", text, err, want)
		}
	}

	f("message A {\n int32 a = x; }", `line 2: expected a number, not "x"`)
	f("message A {", "expected a name")
	f(`option a = "x;`, `expected ";"`)
	f("<html>", "expected a declaration")
	f(strings.Repeat("message A {", 101), "limit of 100 levels")
	f(strings.Repeat("message A {}", 200_000), "limit of 8 MiB")
}

func TestGoogleTypes(t *testing.T) {
	m := firstMessage(t, compiled(t, `syntax = "proto3"; message A {
		google.type.PostalAddress to = 1; repeated google.type.DayOfWeek days = 2; google.type.Interval open = 3; }`))
	wantJSON(t, m, str(1, str(2, "NO")+str(9, "Storgata 1"))+str(2, "\x01\x07")+str(3, str(1, "")),
		`{"to":{"regionCode":"NO","addressLines":["Storgata 1"]},"days":["MONDAY","SUNDAY"],"open":{"startTime":"1970-01-01T00:00:00Z"}}`)
}

func TestParsedSizeIsBounded(t *testing.T) {
	f := func(want error, file string, references ...[]byte) {
		t.Helper()
		if _, err := Parse([]byte(file), references...); !errors.Is(err, want) {
			t.Errorf("%.40q: got %v, want %v", file, err, want)
		}
	}
	messages := func(n int) string {
		var file strings.Builder
		for i := range n {
			file.WriteString(topMessage(fmt.Sprint("M", i), ""))
		}
		return file.String()
	}

	f(nil, messages(10_000))
	f(errMemory, messages(20_000))
	f(errMemory, messages(10_000), []byte(messages(10_000)))
	f(errMemory, topMessage("M", strings.Repeat(scalarField("f", 1, kindBool), 50_000)))
}
