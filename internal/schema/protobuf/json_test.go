package protobuf

import (
	"errors"
	"io"
	"math"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

func TestScalars(t *testing.T) {
	f := func(k kind, data, want string) {
		t.Helper()
		wantJSON(t, firstMessage(t, topMessage("M", scalarField("v", 1, k))), data, `{"v":`+want+`}`)
	}

	f(kindInt32, num(1, -1), `-1`)
	f(kindUint32, num(1, -1), `4294967295`)
	f(kindSint32, num(1, 1<<32|3), `-2`) // excess bits are dropped first
	f(kindInt64, num(1, math.MinInt64), `"-9223372036854775808"`)
	f(kindUint64, num(1, -1), `"18446744073709551615"`)
	f(kindSint64, num(1, -1), `"-9223372036854775808"`)
	f(kindFixed32, fix32(1, math.MaxUint32), `4294967295`)
	f(kindSfixed32, fix32(1, math.MaxUint32), `-1`)
	f(kindFixed64, fix64(1, 1<<63), `"9223372036854775808"`)
	f(kindSfixed64, fix64(1, math.MaxUint64), `"-1"`)
	f(kindBool, num(1, 2), `true`)
	f(kindString, str(1, "é\"\n\x00"), `"é\"\n\u0000"`)
	f(kindBytes, str(1, "\xff\xfe"), `"//4="`)
	f(kindFloat, fix32(1, math.Float32bits(0.1)), `0.1`)
	f(kindFloat, fix32(1, math.Float32bits(1e-6)), `0.000001`)
	f(kindDouble, double(1, 1e20), `100000000000000000000`)
	f(kindDouble, double(1, 1e21), `1e+21`)
	f(kindDouble, double(1, 1e-7), `1e-7`)
	f(kindDouble, double(1, math.Copysign(0, -1)), `-0`)
	f(kindDouble, double(1, math.NaN()), `"NaN"`)
	f(kindDouble, double(1, math.Inf(1)), `"Infinity"`)
	f(kindDouble, double(1, math.Inf(-1)), `"-Infinity"`)
}

func TestFields(t *testing.T) {
	m := firstMessage(t, orderFile)
	f := func(data, want string) {
		t.Helper()
		wantJSON(t, m, data, want)
	}

	f("", `{}`)
	f(str(2, "a")+num(1, 1)+num(1, 2), `{"itemCount":2,"note":"a"}`) // number order; the last value wins
	f(num(11, 1), `{"state":"PAID"}`)                                // the first alias
	f(num(11, -7), `{"state":-7}`)

	// Presence.
	f(num(1, 5)+num(1, 0)+str(2, "")+num(11, 0), `{}`)
	f(num(1, 1<<32), `{}`)
	f(str(3, "")+num(8, 0)+num(10, 0), `{"parent":{},"code":0,"rank":0}`)

	// Repeated fields.
	f(num(4, 0)+num(1, 9)+str(4, "\x01\x02")+str(4, "")+num(4, 3), `{"itemCount":9,"sizes":[0,1,2,3]}`)
	f(str(4, ""), `{}`)
	f(str(15, "\x00\x00\x80\x3f\x00\x00\x00\x40"), `{"weights":[1,2]}`)
	f(str(5, num(1, 1))+str(5, ""), `{"parts":[{"itemCount":1},{}]}`)

	// Merging and oneofs.
	f(str(3, num(4, 1)+str(3, num(1, 1)))+str(3, num(4, 2)+str(3, str(2, "a"))),
		`{"parent":{"parent":{"itemCount":1,"note":"a"},"sizes":[1,2]}}`)
	f(str(9, "")+num(8, 1), `{"code":1}`)
	f(str(9, num(4, 1))+num(8, 1)+str(9, num(4, 2))+str(9, num(4, 3)), `{"gift":{"sizes":[2,3]}}`)

	// Maps.
	f(str(6, str(1, "b")+num(2, 1))+str(6, num(2, 2)+str(1, "a"))+str(6, str(1, "b")), `{"counts":{"b":0,"a":2}}`)
	f(str(6, "")+str(7, ""), `{"counts":{"":0},"links":{"0":{}}}`)
	f(str(7, num(1, -1)+str(2, num(4, 1)))+str(7, num(1, -1)+str(2, num(4, 2))), `{"links":{"-1":{"sizes":[2]}}}`)

	// Unknown fields and wrong wire types.
	f(num(99, 1)+fix32(99, 1)+fix64(99, 1)+str(99, "\xff")+group(99, num(1, 1)+group(1, "")), `{}`)
	f(num(8, 1)+num(9, 1)+str(1, "a")+group(3, ""), `{"code":1}`)

	// Types without a descriptor.
	f(str(12, "a")+str(12, "bc"), `{"lost":{"@type":"other.Lost","value":"YWJj"}}`)
	f(str(12, ""), `{"lost":{"@type":"other.Lost","value":""}}`)
	f(num(12, -3), `{"lost":{"@type":"other.Lost","value":-3}}`)
	f(num(12, 0), `{}`)
	f(num(14, 1)+str(14, "abc"), `{"manyLost":[{"@type":"other.Lost","value":1},{"@type":"other.Lost","value":"YWJj"}]}`)
}

func TestMalformed(t *testing.T) {
	m := firstMessage(t, orderFile)
	f := func(data, wantOutput, wantErr string, endsEarly bool) {
		t.Helper()
		got, err := m.AppendJSON(nil, []byte(data))
		if string(got) != wantOutput || err == nil || !strings.Contains(err.Error(), wantErr) ||
			errors.Is(err, io.ErrUnexpectedEOF) != endsEarly {
			t.Fatalf("AppendJSON(%q) = %s, %v; want %s, %q, ends early: %v", data, got, err, wantOutput, wantErr, endsEarly)
		}
	}

	f(num(1, 1)+str(2, "abc")[:4], `{"itemCount":1}`, "length of 3 bytes, but only 2 remain", true)
	f(num(4, 1)+num(4, 300)[:2], `{"sizes":[1]}`, "incomplete", true)
	f(tag(2, wireBytes)+uvarint(math.MaxUint64), `{}`, "only 0 remain", true)
	f("\x80", `{}`, "incomplete", true)
	f(fix32(15, 1)[:4], `{}`, "incomplete", true)
	f(fix64(99, 1)[:9], `{}`, "incomplete", true)
	f(tag(99, wireGroup)+num(1, 1), `{}`, "incomplete", true)

	// More data would not repair a complete field, nor would its next occurrence.
	f(str(3, "\x08")+str(3, "\x01"), `{"parent":`, "incomplete", false)
	f(str(15, "abc"), `{"weights":[`, "incomplete", false)

	f(num(1, 1)+str(2, "\xff"), `{"itemCount":1,"note":`, `"note" at byte 2 is not valid UTF-8`, false)
	f(str(6, str(1, "\xff")), `{"counts":{`, "not valid UTF-8", false)
	f(num(1, 1)+"\x00", `{"itemCount":1}`, "invalid field tag at byte 2", false)
	f(tag(1, 6), `{}`, "invalid field tag", false)
	f(num(maxFieldNumber+1, 1), `{}`, "invalid field tag", false)
	f("\x08"+strings.Repeat("\xff", 11), `{}`, "exceeds 64 bits", false)
	f(tag(1, wireGroupEnd), `{}`, "has no start", false)
	f(tag(1, wireGroup)+tag(2, wireGroupEnd), `{}`, "closed as group 2", false)
}

func TestDepthLimit(t *testing.T) {
	f := func(m *Message, wrap func(string) string) {
		t.Helper()
		deepest := nest(maxDepth-1, "", wrap)
		if _, err := m.AppendJSON(nil, []byte(deepest)); err != nil {
			t.Fatal(err)
		}
		wantError(t, m, wrap(deepest), "limit of 100 levels")
	}

	m := firstMessage(t, orderFile)
	f(m, func(s string) string { return str(3, s) })
	f(m, func(s string) string { return str(5, s) })
	f(m, func(s string) string { return group(99, s) })
	f(builtin(t, "google.protobuf.Any"), func(s string) string { return str(1, "/google.protobuf.Any") + str(2, s) })
}

func TestSizeLimit(t *testing.T) {
	const want = "limit of 16 MiB"
	m := firstMessage(t, orderFile)
	longest := strings.Repeat("a", maxJSONBytes-len(`{"note":""}`))
	wantJSON(t, m, str(2, longest), `{"note":"`+longest+`"}`)
	wantError(t, m, str(2, longest+"a"), want)
	wantError(t, m, str(2, strings.Repeat("\x00", 3<<20)), want)
	wantError(t, m, str(12, longest), want)
	wantError(t, m, str(4, strings.Repeat("\x7f", 5<<20)), want)

	var entries strings.Builder
	for i := range 17 {
		entries.WriteString(str(6, str(1, longest[:1<<20]+strconv.Itoa(i))))
	}
	wantError(t, m, entries.String(), want)
}

func TestMemory(t *testing.T) {
	m := firstMessage(t, orderFile)
	f := func(s string) {
		t.Helper()
		data := []byte(s)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := m.AppendJSON(nil, data)
		runtime.ReadMemStats(&after)
		// The total includes every smaller buffer that a slice has outgrown.
		if total := after.TotalAlloc - before.TotalAlloc; err != nil || total > 12*uint64(len(data)) {
			t.Fatalf("%d bytes allocated for %d bytes of data: %v", total, len(data), err)
		}
	}

	f(strings.Repeat(num(1, 1), 1<<19))
	f(strings.Repeat(num(4, 1)+str(3, ""), 1<<18))
	// Merging by concatenation would copy the payload at every level.
	f(nest(maxDepth-1, str(99, strings.Repeat("a", 1<<20)), func(s string) string { return str(3, s) + str(3, num(1, 1)) }))
}

// TestNestedGroups checks that enclosing levels do not read a large group again.
func TestNestedGroups(t *testing.T) {
	m := firstMessage(t, topMessage("M", namedField("g", 1, "M", num(5, int64(kindGroup)))))
	data := nest(maxDepth-1, strings.Repeat(num(2, 1), 1000), func(s string) string { return group(1, s) })
	wantJSON(t, m, data, nest(maxDepth-1, "{}", func(s string) string { return `{"g":` + s + `}` }))

	r := reader{data: []byte(data)}
	r.token(0, len(data), 1)
	clear(r.data[maxDepth : len(data)-maxDepth]) // invalid if it is read
	for pos := range maxDepth - 1 {
		if got := r.token(pos, len(data), 1); r.err != nil || got.next != len(data)-pos {
			t.Fatalf("the group at byte %d ends at %d: %v", pos, got.next, r.err)
		}
	}
}
