package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"strings"
	"testing"
)

const (
	suit     = `{"type":"enum","name":"Suit","symbols":["SPADES","HEARTS"]}`
	longMap  = `{"type":"map","values":"long"}`
	uuidText = "123e4567-e89b-12d3-a456-426614174000"
	uuidRaw  = "\x12\x3e\x45\x67\xe8\x9b\x12\xd3\xa4\x56\x42\x66\x14\x17\x40\x00"
)

var (
	list       = record("List", `["null","List"]`)
	bigDecimal = logical("bytes", "big-decimal")
)

func long(v int64) string { return string(binary.AppendVarint(nil, v)) }
func str(s string) string { return long(int64(len(s))) + s }

func float(f float32) string {
	return string(binary.LittleEndian.AppendUint32(nil, math.Float32bits(f)))
}

func double(f float64) string {
	return string(binary.LittleEndian.AppendUint64(nil, math.Float64bits(f)))
}

func logical(kind, name string) string {
	return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, kind, name)
}

func fixed(size int, name string) string {
	return fmt.Sprintf(`{"type":"fixed","name":"F","size":%d,"logicalType":%q}`, size, name)
}

func decimal(precision, scale int) string {
	return fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`, precision, scale)
}

// TestAppendJSON also cuts each value at every byte, and expects a prefix of its JSON.
func TestAppendJSON(t *testing.T) {
	f := func(text, data, want string) {
		t.Helper()
		s := mustParse(t, text)
		want = "dst" + want
		if got, err := s.AppendJSON([]byte("dst"), []byte(data)); err != nil || string(got) != want {
			t.Fatalf("%s of %q: got %s, %v; want %s", text, data, got, err, want)
		}
		for n := range len(data) {
			got, err := s.AppendJSON([]byte("dst"), []byte(data[:n]))
			if !errors.Is(err, io.ErrUnexpectedEOF) || !strings.HasPrefix(want, string(got)) {
				t.Fatalf("%s of %q: got %s, %v; want a prefix of %s", text, data[:n], got, err, want)
			}
		}
	}

	f(`"null"`, "", `null`)
	f(`"boolean"`, "\x00", `false`)
	f(`"boolean"`, "\x01", `true`)
	f(`"int"`, "\x7f", `-64`)
	f(`"int"`, long(math.MinInt32), `-2147483648`)
	f(`"long"`, long(math.MaxInt64), `9223372036854775807`)
	f(`"float"`, float(0.1), `0.1`)
	f(`"float"`, float(float32(math.Inf(1))), `"Infinity"`)
	f(`"double"`, double(1234567), `1234567`)
	f(`"double"`, double(1e300), `1e+300`)
	f(`"double"`, double(math.Inf(-1)), `"-Infinity"`)
	f(`"double"`, double(math.NaN()), `"NaN"`)
	f(`"string"`, str("é\"\x1b😀"), `"é\"\u001b😀"`)
	f(`"bytes"`, str("\xff\xfe\xfd\xfc"), `"//79/A=="`)
	f(fixed(2, ""), "ab", `"YWI="`)
	f(suit, "\x02", `"HEARTS"`)
	f(`["null","string"]`, "\x02\x02a", `"a"`)
	f(record("R", `"long"`, `"string"`), "\x36\x06foo", `{"a":27,"b":"foo"}`)
	f(list, "\x02\x00", `{"a":{"a":null}}`)
	f(array(`"long"`), "\x00", `[]`)
	f(array(`"long"`), "\x04\x06\x36\x00", `[3,27]`)
	f(array(`"long"`), "\x03\x04\x06\x36\x02\x02\x00", `[3,27,1]`) // the first block has a size
	f(longMap, "\x02\x02k\x02\x01\x06\x02l\x04\x00", `{"k":1,"l":2}`)

	f(decimal(4, 2), str("\xfb\x32"), `"-12.30"`)
	f(decimal(4, 4), str("\x05"), `"0.0005"`)
	f(decimal(4, 0), str("\x00\x80"), `"128"`)
	f(`{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":4}`, "\xff\xff", `"-1"`)
	f(bigDecimal, str(str("\xfb\x32")+long(2)), `"-12.30"`)
	f(bigDecimal, str(str("\x07")+long(-2)), `"700"`)
	f(bigDecimal, str(str("\x00")+long(-2)), `"0"`)
	f(logical("string", "uuid"), str(uuidText), `"`+uuidText+`"`)
	f(fixed(16, "uuid"), uuidRaw, `"`+uuidText+`"`)
	f(fixed(12, "duration"), "\x01\x00\x00\x00\x02\x00\x00\x00\xff\xff\xff\xff", `{"months":1,"days":2,"milliseconds":4294967295}`)
	f(logical("int", "date"), long(20484), `"2026-01-31"`)
	f(logical("int", "date"), long(-719162), `"0001-01-01"`)
	f(logical("int", "time-millis"), long(36000120), `"10:00:00.120"`)
	f(logical("long", "time-micros"), long(86399999999), `"23:59:59.999999"`)
	f(logical("long", "timestamp-millis"), long(946720800000), `"2000-01-01T10:00:00.000Z"`)
	f(logical("long", "timestamp-micros"), long(-1), `"1969-12-31T23:59:59.999999Z"`)
	f(logical("long", "timestamp-nanos"), long(math.MaxInt64), `"2262-04-11T23:47:16.854775807Z"`)
	f(logical("long", "local-timestamp-millis"), long(1), `"1970-01-01T00:00:00.001"`)
	f(logical("long", "local-timestamp-micros"), long(1), `"1970-01-01T00:00:00.000001"`)
	f(logical("long", "local-timestamp-nanos"), long(1), `"1970-01-01T00:00:00.000000001"`)

	// A union names its branches if two of them would look alike.
	events := `["null",` + record("shop.Placed", `"int"`) + "," + record("shop.Cancelled", `"int"`) + "]"
	f(events, "\x00", `null`)
	f(events, "\x02\x02", `{"Placed":{"a":1}}`)
	f(events, "\x04\x02", `{"Cancelled":{"a":1}}`)
	f("["+record("v1.Placed")+","+record("v2.Placed")+"]", "\x02", `{"v2.Placed":{}}`)
	f(`["int","long"]`, "\x02\x02", `{"long":1}`)
	f(`["string",`+suit+"]", "\x02\x02", `{"Suit":"HEARTS"}`)
	f(`["string",`+logical("int", "date")+"]", "\x02\x00", `{"int":"1970-01-01"}`)
	f(`["string","bytes",`+longMap+"]", "\x04\x00", `{"map":{}}`)
	f(`["null","string","long",`+longMap+"]", "\x04\x02", `1`)

	// Kafka Connect and Debezium.
	connect := func(kind, name string) string { return fmt.Sprintf(`{"type":%q,"connect.name":%q}`, kind, name) }
	f(connect("int", "io.debezium.time.Date"), long(20484), `"2026-01-31"`)
	f(connect("int", "io.debezium.time.Time"), long(1), `"00:00:00.001"`)
	f(connect("long", "io.debezium.time.MicroTime"), long(1), `"00:00:00.000001"`)
	f(connect("long", "io.debezium.time.NanoTime"), long(1), `"00:00:00.000000001"`)
	f(connect("long", "io.debezium.time.Timestamp"), long(1529476623000), `"2018-06-20T06:37:03.000"`)
	f(connect("long", "io.debezium.time.MicroTimestamp"), long(1529507596945104), `"2018-06-20T15:13:16.945104"`)
	f(connect("long", "io.debezium.time.NanoTimestamp"), long(1), `"1970-01-01T00:00:00.000000001"`)
	f(connect("long", "io.debezium.time.MicroDuration"), long(-90_000_001), `"-90.000001s"`)
	f(connect("long", "io.debezium.time.NanoDuration"), long(math.MinInt64), `"-9223372036.854775808s"`)
	f(connect("int", "org.apache.kafka.connect.data.Date"), long(0), `"1970-01-01"`)
	f(connect("int", "org.apache.kafka.connect.data.Time"), long(1), `"00:00:00.001"`)
	f(connect("long", "org.apache.kafka.connect.data.Timestamp"), long(1), `"1970-01-01T00:00:00.001Z"`)
	f(connect("long", "io.debezium.time.Date"), long(1), `1`)
	f(connect("bytes", "org.apache.kafka.connect.data.Decimal"), str("a"), `"YQ=="`)
	f(`{"type":"bytes","connect.name":"org.apache.kafka.connect.data.Decimal","connect.parameters":{"scale":"-2"},
		"logicalType":"decimal","precision":5,"scale":-2}`, str("\x07"), `"700"`)
	variable := `{"type":"record","name":"VariableScaleDecimal","namespace":"io.debezium.data",
		"fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}`
	f(record("R", variable, `["null","io.debezium.data.VariableScaleDecimal"]`),
		long(2)+str("\x04\xce")+"\x02"+long(0)+str("\xff"), `{"a":"12.30","b":"-1"}`)
	f(record(variableScaleDecimal, `"int"`), "\x02", `{"a":1}`)

	// Dates and times that are out of range.
	f(logical("int", "date"), long(-719163), `-719163`)
	f(logical("int", "time-millis"), long(86400000), `86400000`)
	f(logical("long", "time-micros"), long(-1), `-1`)
	f(logical("long", "timestamp-millis"), long(253402300800000), `253402300800000`)
	f(logical("long", "timestamp-millis"), long(math.MinInt64), `-9223372036854775808`)

	// Logical types that are unknown or invalid.
	f(logical("int", "color"), "\x02", `1`)
	f(logical("long", "date"), "\x02", `1`)
	f(decimal(2, 3), str("a"), `"YQ=="`)
	f(decimal(0, 0), str("a"), `"YQ=="`)
	f(`{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":3}`, "a", `"YQ=="`)
	f(fixed(1, "uuid"), "a", `"YQ=="`)
	f(fixed(1, "duration"), "a", `"YQ=="`)
}

func TestAppendJSONErrors(t *testing.T) {
	f := func(text, data, want, wantErr string) {
		t.Helper()
		got, err := mustParse(t, text).AppendJSON(nil, []byte(data))
		if string(got) != want || err == nil || !strings.HasSuffix(err.Error(), wantErr) {
			t.Fatalf("%s of %q: got %s, %v; want %s, %s", text, data, got, err, want, wantErr)
		}
	}

	f(`"int"`, "\x02\x00", `1`, "the value ends after 1 of 2 bytes")
	f(`"int"`, long(1<<31), ``, "does not fit in 32 bits")
	f(`"long"`, strings.Repeat("\x80", 10), ``, "longer than 64 bits")
	f(`"long"`, strings.Repeat("\xff", 9)+"\x02", ``, "longer than 64 bits")
	f(`"string"`, str("\xff"), ``, "not valid UTF-8")
	f(`"string"`, "\x01", ``, "length -1 is negative")
	f(`"bytes"`, "\x01", `"`, "length -1 is negative")
	f(suit, "\x04", ``, "enum index 2 is out of range for 2 choices")
	f(`["null"]`, "\x01", ``, "union index -1 is out of range for 1 choices")
	f(array(`"int"`), "\x01\x04\x02\x00", `[1`, "declares 2 bytes but holds 1")
	f(bigDecimal, str("\x08a"), ``, "followed by a scale")
	f(record("R", record("S", `"null"`, `"boolean"`)), "\x02", `{"a":{"a":null,"b":`, `field "b" of "S": a boolean is 2 instead of 0 or 1`)

	// What is present of truncated data is written.
	f(`"string"`, str("ab😀")[:6], `"ab`, "length 6 exceeds the remaining 5 bytes: unexpected EOF")
	f(`"bytes"`, long(math.MaxInt64)+"abcd", `"YWJj`, "remaining 4 bytes: unexpected EOF")
	f(array(`"int"`), long(-500)+long(500)+"\x02\x04", `[1,2,`, "unexpected EOF")
}

func TestLimits(t *testing.T) {
	f := func(text, data, wantErr string) {
		t.Helper()
		got, err := mustParse(t, text).AppendJSON([]byte("dst"), []byte(data))
		if (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
			t.Fatalf("%.200s: got error %v, want %q", text, err, wantErr)
		}
		if len(got) > maxJSONBytes+2048 {
			t.Fatalf("%.200s: got %d bytes of JSON", text, len(got))
		}
	}
	const deep, large, empty, digits = "limit of 100 levels", "limit of 16 MiB", "limit of 100000", "limit of 1000 digits"
	repeat := strings.Repeat

	f(nestedArrays(100), repeat("\x02", 101)+repeat("\x00", 100), "")
	f(list, repeat("\x02", 99)+"\x00", "")
	f(list, repeat("\x02", 100)+"\x00", deep)
	f(record("R", `"R"`), "", deep)

	f(`"string"`, str(repeat("a", maxJSONBytes-2)), "")
	f(`"string"`, str(repeat("a", maxJSONBytes-1)), large)
	f(`"string"`, str(repeat("\x00", 3<<20)), large)
	f(`"bytes"`, str(repeat("a", 13<<20)), large)
	f(array(decimal(1000, 1000)), long(20_000)+repeat("\x02\x01", 20_000)+"\x00", large)

	f(array(`"null"`), long(100_000)+"\x00", "")
	f(array(`"null"`), long(100_000)+long(1)+"\x00", empty)
	f(array(record("R")), long(math.MaxInt64), empty)
	f(array(fixed(0, "")), long(math.MinInt64)+"\x00", empty)
	f(array(array(`"null"`)), long(2)+repeat(long(60_000)+"\x00", 2)+"\x00", empty)
	f(array(`["null","int"]`), long(200_000)+repeat("\x00", 200_001), "")
	fanOut := record("R0")
	for i := range 60 {
		fanOut = record(fmt.Sprint("R", i+1), fanOut, fmt.Sprintf(`"R%d"`, i))
	}
	f(fanOut, "", empty)

	power := new(big.Int).Exp(big.NewInt(10), big.NewInt(1000), nil)
	f(decimal(1000, 0), str(string(power.Bytes())), digits)
	f(decimal(1000, 0), str(string(power.Sub(power, big.NewInt(1)).Bytes())), "")
	f(decimal(4, 0), str(repeat("a", 1<<20)), digits)
	f(decimal(4, 0), str(repeat("\xff", 1<<20)), "") // sign extension adds no digits
	f(bigDecimal, str(str("a")+long(1001)), digits)
	f(bigDecimal, str(str("a")+long(math.MinInt64)), digits)
}
