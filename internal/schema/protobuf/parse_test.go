package protobuf

import (
	"strings"
	"testing"
)

func TestMessageIndexes(t *testing.T) {
	entry := func(name string) string { return mapField(name, 1, kindString, scalarField("value", 2, kindBool)) }
	file, err := Parse([]byte(str(2, "a.b") +
		topMessage("First", "") +
		topMessage("EntryFirst", entry("m")+nestedMessage("X", nestedMessage("Z", ""))+nestedMessage("Y", "")) +
		topMessage("EntryLast", nestedMessage("X", "")+entry("m"))))
	if err != nil {
		t.Fatal(err)
	}
	f := func(want string, indexes ...int) {
		t.Helper()
		got := ""
		if m, err := file.Message(indexes); err == nil {
			got = m.Name()
		}
		if got != want {
			t.Fatalf("Message(%v) = %q, want %q", indexes, got, want)
		}
	}

	f("a.b.First")
	f("a.b.First", 0)
	f("a.b.EntryFirst.Y", 1, 2)      // the serializer counted the entry type
	f("a.b.EntryFirst.X", 1, 0)      // it did not
	f("a.b.EntryFirst.X.Z", 1, 0, 0) // nor here
	f("a.b.EntryFirst.X", 1, 1)      // ambiguous: the entry type counts
	f("a.b.EntryLast.X", 2, 0)
	f("", 2, 1)
	f("", 3)
	f("", -1)
	f("", 0, 0)
}

func TestResolve(t *testing.T) {
	marked := func(name string) string { return scalarField(name, 1, kindInt32) }
	root := []byte(str(1, "default") + topMessage("T", marked("root")))
	sibling := []byte(str(1, "default") + str(2, "a.c") + topMessage("T", marked("sibling")+namedField("t", 2, ".T")))
	f := func(typeName, want string) {
		t.Helper()
		file := str(2, "a.b") +
			topMessage("M", namedField("v", 1, typeName)+nestedMessage("T", marked("nested"))) +
			topMessage("T", marked("top"))
		wantJSON(t, firstMessage(t, file, sibling, root, sibling), str(1, num(1, 1)), `{"v":`+want+`}`)
	}

	f("T", `{"nested":1}`)
	f("M.T", `{"nested":1}`)
	f("b.T", `{"top":1}`)
	f(".a.b.T", `{"top":1}`)
	f(".T", `{"root":1}`)
	f("c.T", `{"sibling":1}`)
	f(".b.T", `{"@type":"b.T","value":"CAE="}`)
	f("a.c", `{"@type":"a.c","value":"CAE="}`) // a package is not a type
	f("google.protobuf.BoolValue", `true`)
}

func TestDescriptors(t *testing.T) {
	f := func(file, data, want string) {
		t.Helper()
		wantJSON(t, firstMessage(t, file), data, want)
	}
	one := func(more ...string) string { return topMessage("M", scalarField("v", 1, kindInt32, more...)) }
	fileFeature := func(n int, v int64) string { return editions + str(8, str(50, num(n, v))) }
	fieldFeature := func(n int, v int64) string { return str(8, str(21, num(n, v))) }

	// Maps without entry types.
	f(topMessage("M", namedField("m", 1, "map<string, sint32>")), str(1, str(1, "a")+num(2, 1))+str(1, str(1, "b")), `{"m":{"a":-1,"b":0}}`)
	f(topMessage("M", namedField("m", 1, "map<int64,M>")), str(1, num(1, 7)+str(2, "")), `{"m":{"7":{}}}`)

	// Names.
	f(one(str(10, "Own name")), num(1, 1), `{"Own name":1}`)
	f(topMessage("M", scalarField("_a_b__c_1d", 1, kindInt32)), num(1, 1), `{"ABC1d":1}`)

	// Presence.
	f(one(), num(1, 0), `{"v":0}`)
	f(proto3+one(), num(1, 0), `{}`)
	f(editions+one(), num(1, 0), `{"v":0}`)
	f(editions+one(fieldFeature(1, 2)), num(1, 0), `{}`)
	f(fileFeature(1, 2)+one(), num(1, 0), `{}`)
	f(fileFeature(1, 2)+one(fieldFeature(1, 1)), num(1, 0), `{"v":0}`)

	// Delimited encoding, which does not apply to maps.
	f(editions+topMessage("M", namedField("m", 1, "M", fieldFeature(5, 2))), group(1, ""), `{"m":{}}`)
	f(fileFeature(5, 2)+topMessage("M", namedField("m", 1, "M", repeated)), group(1, "")+str(1, ""), `{"m":[{}]}`)
	f(fileFeature(5, 2)+topMessage("M", namedField("m", 1, "M", fieldFeature(5, 1))), str(1, ""), `{"m":{}}`)
	f(fileFeature(5, 2)+topMessage("M", mapField("m", 1, kindBool, namedField("value", 2, "M"))),
		str(1, str(2, str(1, ""))), `{"m":{"false":{"m":{"false":{}}}}}`)

	// An extension.
	f(str(2, "p")+one()+str(7, str(1, "my_ext")+str(2, "M")+num(3, 9)+num(5, int64(kindBool))), num(9, 0), `{"[p.my_ext]":false}`)

	// An enum that is declared as a message, and one without a descriptor.
	f(topMessage("M", scalarField("e", 1, kindMessage, str(6, "E")))+str(5, str(1, "E")+enumValue("A", 0)), num(1, 0), `{"e":"A"}`)
	f(topMessage("M", scalarField("e", 1, kindEnum, str(6, "E"), repeated)), str(1, "\x01\x02"), `{"e":[{"@type":"E","value":1},{"@type":"E","value":2}]}`)

	// An entry type without a value is not a map.
	f(topMessage("M", mapField("m", 1, kindBool, "")), str(1, num(1, 1)), `{"m":[{"key":true}]}`)
}

func TestParseErrors(t *testing.T) {
	f := func(file, want string) {
		t.Helper()
		_, err := Parse([]byte(file))
		_, referenceErr := Parse(nil, nil, []byte(file))
		if err == nil || !strings.Contains(err.Error(), want) || referenceErr == nil || !strings.Contains(referenceErr.Error(), "reference 2") {
			t.Fatalf("Parse(%.100q) = %v, and as a reference %v; want %q", file, err, referenceErr, want)
		}
	}

	f(orderFile[:len(orderFile)-1], "remain")
	f(`syntax = "proto3";`, "invalid Protobuf descriptor")
	f(topMessage("", ""), "has no name")
	f(topMessage("\xff", ""), "not valid UTF-8")
	f(topMessage("M", scalarField("v", 0, kindBool)), "invalid number or type")
	f(topMessage("M", scalarField("v", 1, kindSint64+1)), "invalid number or type")

	wrap := func(s string) string { return nestedMessage("M", s) }
	firstMessage(t, topMessage("M", nest(maxDepth-1, "", wrap)))
	f(topMessage("M", nest(maxDepth, "", wrap)), "limit of 100 levels")
	f(str(2, strings.Repeat("a.", maxDepth)+"a"), "limit of 100 levels")
	f(strings.Repeat(tag(99, wireGroup), maxDepth), "limit of 100 levels")
}
