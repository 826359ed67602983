package protobuf

import (
	"bytes"
	_ "embed"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A form writes the special JSON of a built-in type. If the value has none, it
// writes nothing and returns false.
type form func(*decoder, object) bool

// declareBuiltins adds the types that registries leave out of a schema's references.
func (p *parser) declareBuiltins() {
	const pb = "google.protobuf."
	// The fields are numbered from 1.
	add := func(name string, form form, fields ...*field) *Message {
		s := p.declarePath(name)
		s.message = &Message{symbol: s, form: form, fields: map[int32]*field{}}
		for i, f := range fields {
			f.scope, f.number, f.jsonName, f.implicit = s, int32(i+1), f.name, f.oneof == 0
			s.message.fields[f.number] = f
		}
		p.fields = append(p.fields, fields...)
		p.charge(messageBytes + len(fields)*fieldBytes)
		return s.message
	}
	f := func(name string, k kind) *field { return &field{name: name, kind: k} }

	for name, k := range map[string]kind{
		"Double": kindDouble, "Float": kindFloat, "Int64": kindInt64, "UInt64": kindUint64, "Int32": kindInt32,
		"UInt32": kindUint32, "Bool": kindBool, "String": kindString, "Bytes": kindBytes,
	} {
		add(pb+name+"Value", wrapperForm, f("value", k))
	}
	add(pb+"Empty", nil)
	add(pb+"Any", anyForm, f("typeUrl", kindString), f("value", kindBytes))
	add(pb+"Timestamp", timestampForm, f("seconds", kindInt64), f("nanos", kindInt32))
	add(pb+"Duration", durationForm, f("seconds", kindInt64), f("nanos", kindInt32))
	add(pb+"FieldMask", fieldMaskForm, &field{name: "paths", kind: kindString, repeated: true})
	add(pb+"Struct", wrapperForm, &field{name: "fields", typeName: "FieldsEntry", repeated: true})
	add(pb+"Struct.FieldsEntry", nil, f("key", kindString), &field{name: "value", typeName: "Value"}).mapEntry = true
	add(pb+"ListValue", wrapperForm, &field{name: "values", typeName: "Value", repeated: true})
	add(pb+"Value", valueForm,
		&field{oneof: 1, name: "nullValue", typeName: "NullValue"}, &field{oneof: 1, name: "numberValue", kind: kindDouble},
		&field{oneof: 1, name: "stringValue", kind: kindString}, &field{oneof: 1, name: "boolValue", kind: kindBool},
		&field{oneof: 1, name: "structValue", typeName: "Struct"}, &field{oneof: 1, name: "listValue", typeName: "ListValue"})
	null := p.declarePath(pb + "NullValue")
	null.values, null.null = map[int32]string{}, true

	add("confluent.type.Decimal", binaryDecimalForm, f("value", kindBytes), f("precision", kindUint32), f("scale", kindInt32))
	add("google.type.Decimal", textDecimalForm, f("value", kindString))
	add("google.type.Date", dateForm, f("year", kindInt32), f("month", kindInt32), f("day", kindInt32))
	add("google.type.TimeOfDay", timeOfDayForm,
		f("hours", kindInt32), f("minutes", kindInt32), f("seconds", kindInt32), f("nanos", kindInt32))
	p.file(googleTypes())
}

//go:embed googletype.proto
var googleTypesText string

var googleTypes = sync.OnceValue(func() []byte {
	file, err := Compile(googleTypesText)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return file
})

func (o object) int64(number int32) int64 { return int64(o.slot(number).last.bits) }
func (o object) int32(number int32) int   { return int(int32(o.int64(number))) }

func wrapperForm(d *decoder, o object) bool {
	d.field(o.slot(1), o.depth)
	return true
}

func valueForm(d *decoder, o object) bool {
	if s := o.slots[-1]; s != nil {
		d.field(s, o.depth)
	} else {
		d.write("null")
	}
	return true
}

func anyForm(d *decoder, o object) bool {
	url, value := d.bytes(o.slot(1).last), o.slot(2).last
	if len(url) == 0 && len(d.bytes(value)) == 0 {
		return false
	}
	d.write(`{"@type":`)
	d.field(o.slot(1), o.depth)
	switch s := o.symbol.resolve("." + string(url[bytes.LastIndexByte(url, '/')+1:])); {
	case s == nil || s.message == nil:
		d.write(`,"value":`)
		d.base64(d.bytes(value))
	case s.message.form != nil:
		d.write(`,"value":`)
		d.message(d.scan(s.message, only(value), o.depth+1))
	default:
		d.members(d.scan(s.message, only(value), o.depth+1))
	}
	d.write("}")
	return true
}

// reversiblePath matches the paths that can be recovered from their camel case.
var reversiblePath = regexp.MustCompile(`^([a-z0-9.]|_[a-z])+$`)

func fieldMaskForm(d *decoder, o object) bool {
	var b []byte
	for t := range d.occurrences(o.slot(1)) {
		if !reversiblePath.Match(d.bytes(t)) {
			return false
		}
		b = append(append(b, camelCase(string(d.bytes(t)))...), ',')
	}
	d.quote(bytes.TrimSuffix(b, []byte(",")))
	return true
}

func within(v, low, high int) bool { return low <= v && v <= high }

const maxNanos = 999_999_999

// fraction formats nanoseconds with 0, 3, 6 or 9 digits.
func fraction(nanos int) string {
	s := fmt.Sprintf(".%09d", nanos)
	for range 3 {
		s = strings.TrimSuffix(s, "000")
	}
	return strings.TrimSuffix(s, ".")
}

func timestampForm(d *decoder, o object) bool {
	const minSeconds, maxSeconds = -62135596800, 253402300799 // the years 1 to 9999
	seconds, nanos := o.int64(1), o.int32(2)
	if seconds < minSeconds || seconds > maxSeconds || !within(nanos, 0, maxNanos) {
		return false
	}
	d.write(time.Unix(seconds, 0).UTC().Format(`"2006-01-02T15:04:05`) + fraction(nanos) + `Z"`)
	return true
}

func durationForm(d *decoder, o object) bool {
	const maxSeconds = 315576000000 // 10,000 years
	sign, seconds, nanos := "", o.int64(1), o.int32(2)
	if seconds < 0 || nanos < 0 {
		sign, seconds, nanos = "-", -seconds, -nanos
	}
	if seconds < 0 || seconds > maxSeconds || !within(nanos, 0, maxNanos) {
		return false
	}
	d.write(fmt.Sprintf(`"%s%d%ss"`, sign, seconds, fraction(nanos)))
	return true
}

func dateForm(d *decoder, o object) bool {
	year, month, day := o.int32(1), o.int32(2), o.int32(3)
	date := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	if !within(year, 1, 9999) || !within(month, 1, 12) || date.Day() != day {
		return false
	}
	d.write(date.Format(`"2006-01-02"`))
	return true
}

func timeOfDayForm(d *decoder, o object) bool {
	hours, minutes, seconds, nanos := o.int32(1), o.int32(2), o.int32(3), o.int32(4)
	if !within(hours, 0, 23) || !within(minutes, 0, 59) || !within(seconds, 0, 59) || !within(nanos, 0, maxNanos) {
		return false
	}
	d.write(fmt.Sprintf(`"%02d:%02d:%02d%s"`, hours, minutes, seconds, fraction(nanos)))
	return true
}

func (d *decoder) checkDecimal(digits, scale int) bool {
	if digits > maxDecimalDigits {
		d.fail("a decimal exceeds the limit of %d digits", maxDecimalDigits)
	} else if !within(scale, -maxDecimalScale, maxDecimalScale) {
		d.fail("a decimal's scale is outside the limits of -%d to %[1]d", maxDecimalScale)
	}
	return d.err == nil
}

func binaryDecimalForm(d *decoder, o object) bool {
	b, scale := d.bytes(o.slot(1).last), o.int32(3)
	sign, n := "", new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		sign = "-"
		n.Sub(new(big.Int).Lsh(big.NewInt(1), 8*uint(len(b))), n)
	}
	// Conversion to digits is not linear, so a lower bound of their number comes first.
	if !d.checkDecimal(n.BitLen()/4, scale) {
		return true
	}
	digits := n.String()
	d.checkDecimal(len(digits), scale)
	if scale > 0 {
		digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	} else if n.Sign() != 0 {
		digits += strings.Repeat("0", -scale)
	}
	d.write(`"` + sign + digits + `"`)
	return true
}

var textDecimal = regexp.MustCompile(`^[+-]?(\d*)\.?(\d*)(?:[eE]([+-]?\d+))?$`)

func textDecimalForm(d *decoder, o object) bool {
	b := d.bytes(o.slot(1).last)
	// Matching is slow, and a prefix is enough to refuse a long decimal.
	parts := textDecimal.FindSubmatch(b[:min(len(b), 2*maxDecimalDigits)])
	if parts == nil || len(parts[1])+len(parts[2]) == 0 {
		return false
	}
	exponent, _ := strconv.ParseInt(string(parts[3]), 10, 16) // 0 if absent, saturated if huge
	d.checkDecimal(len(parts[1])+len(parts[2]), len(parts[2])-int(exponent))
	if len(parts[0]) < len(b) {
		return false
	}
	d.quote(b)
	return true
}
