package protobuf

import (
	"encoding/binary"
	"math"
	"strings"
	"testing"
)

// Test data and descriptors are strings in the wire format, joined with +.

func uvarint(v uint64) string         { return string(binary.AppendUvarint(nil, v)) }
func tag(n int, wire wireType) string { return uvarint(uint64(n)<<3 | uint64(wire)) }
func num(n int, v int64) string       { return tag(n, wireVarint) + uvarint(uint64(v)) }
func str(n int, s string) string      { return tag(n, wireBytes) + uvarint(uint64(len(s))) + s }
func group(n int, s string) string    { return tag(n, wireGroup) + s + tag(n, wireGroupEnd) }

func fix32(n int, v uint32) string {
	return tag(n, wireFixed32) + string(binary.LittleEndian.AppendUint32(nil, v))
}

func fix64(n int, v uint64) string {
	return tag(n, wireFixed64) + string(binary.LittleEndian.AppendUint64(nil, v))
}

func double(n int, v float64) string { return fix64(n, math.Float64bits(v)) }

// nest applies wrap to s the given number of times.
func nest(times int, s string, wrap func(string) string) string {
	for range times {
		s = wrap(s)
	}
	return s
}

var (
	proto3   = str(12, "proto3")
	editions = str(12, "editions")
	repeated = num(4, 3)
	optional = num(17, 1)
	inOneof  = num(9, 0)
)

func topMessage(name, body string) string    { return str(4, str(1, name)+body) }
func nestedMessage(name, body string) string { return str(3, str(1, name)+body) }
func enumValue(name string, n int64) string  { return str(2, str(1, name)+num(2, n)) }

func scalarField(name string, n int64, k kind, more ...string) string {
	return str(2, str(1, name)+num(3, n)+num(5, int64(k))+strings.Join(more, ""))
}

// namedField leaves the type unset, as some registries do.
func namedField(name string, n int64, typeName string, more ...string) string {
	return str(2, str(1, name)+num(3, n)+str(6, typeName)+strings.Join(more, ""))
}

func mapField(name string, n int64, key kind, value string) string {
	return namedField(name, n, name+"Entry", repeated) +
		nestedMessage(name+"Entry", scalarField("key", 1, key)+value+str(7, num(7, 1)))
}

var orderFile = proto3 + str(2, "shop") + topMessage("Order",
	scalarField("item_count", 1, kindInt32)+
		scalarField("note", 2, kindString)+
		namedField("parent", 3, "Order")+
		scalarField("sizes", 4, kindInt32, repeated)+
		namedField("parts", 5, ".shop.Order", repeated)+
		mapField("counts", 6, kindString, scalarField("value", 2, kindInt32))+
		mapField("links", 7, kindInt32, namedField("value", 2, "Order"))+
		scalarField("code", 8, kindInt32, inOneof)+
		namedField("gift", 9, "Order", inOneof)+
		scalarField("rank", 10, kindInt32, optional)+
		namedField("state", 11, "State")+
		namedField("lost", 12, "other.Lost")+
		namedField("any", 13, "google.protobuf.Any")+
		namedField("many_lost", 14, "other.Lost", repeated)+
		scalarField("weights", 15, kindFloat, repeated)+
		str(4, str(1, "State")+enumValue("NEW", 0)+enumValue("PAID", 1)+enumValue("SETTLED", 1)))

func firstMessage(t testing.TB, file string, references ...[]byte) *Message {
	t.Helper()
	f, err := Parse([]byte(file), references...)
	if err != nil {
		t.Fatal(err)
	}
	m, err := f.Message([]int{0})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// builtin returns a built-in type as the type of a record.
func builtin(t testing.TB, name string) *Message {
	t.Helper()
	dot := strings.LastIndexByte(name, '.')
	return firstMessage(t, str(2, name[:dot])+topMessage(name[dot+1:], ""))
}

func wantJSON(t *testing.T, m *Message, data, want string) {
	t.Helper()
	got, err := m.AppendJSON([]byte("["), []byte(data))
	if err != nil || string(got) != "["+want {
		t.Fatalf("AppendJSON(%.100q) = %.300s, %v; want %.300s", data, got[1:], err, want)
	}
}

func wantError(t *testing.T, m *Message, data, want string) {
	t.Helper()
	got, err := m.AppendJSON(nil, []byte(data))
	if err == nil || !strings.Contains(err.Error(), want) || len(got) > maxJSONBytes+1 {
		t.Fatalf("AppendJSON(%.100q) = %.300s, %v; want the error %q", data, got, err, want)
	}
}
