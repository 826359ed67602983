package avro

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/schema/recordjson"
)

var (
	errShort = fmt.Errorf("the data ends early: %w", io.ErrUnexpectedEOF)
	errSize  = fmt.Errorf("the JSON exceeds the limit of %d MiB", maxJSONBytes>>20)
)

// AppendJSON appends data, which must be exactly one value of s, as compact
// JSON. On error the result still holds the JSON written so far, with nothing
// closed. If data ends early, the error wraps [io.ErrUnexpectedEOF] and the
// result includes the part of an array, map, string or bytes that is present.
func (s *Schema) AppendJSON(dst, data []byte) ([]byte, error) {
	d := decoder{in: data, out: dst, start: len(dst)}
	d.value(s, 0)
	if len(d.in) > 0 {
		d.fail(fmt.Errorf("the value ends after %d of %d bytes", len(data)-len(d.in), len(data)))
	}
	return d.out, d.err
}

// A decoder keeps its first error, and starts no value after it.
type decoder struct {
	in    []byte // not yet read
	out   []byte
	start int // length of out before the first write
	empty int // values so far that took no bytes
	err   error
}

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
}

// fits reports whether n more bytes may be written.
func (d *decoder) fits(n int) bool {
	if n > maxJSONBytes-(len(d.out)-d.start) {
		d.fail(errSize)
	}
	return d.err == nil
}

func (d *decoder) write(s string) {
	if d.fits(len(s)) {
		d.out = append(d.out, s...)
	}
}

func (d *decoder) long() int64 {
	v, n := binary.Varint(d.in)
	switch {
	case n > 0:
		d.in = d.in[n:]
	case len(d.in) < binary.MaxVarintLen64:
		d.fail(errShort)
	default:
		d.fail(errors.New("a number is longer than 64 bits"))
	}
	return v
}

// take returns the next n bytes, or fails and returns those that are left.
func (d *decoder) take(n int64) []byte {
	if n < 0 {
		d.fail(fmt.Errorf("length %d is negative", n))
	}
	if d.err != nil {
		return nil
	}
	if left := int64(len(d.in)); n > left {
		d.fail(fmt.Errorf("length %d exceeds the remaining %d bytes: %w", n, left, io.ErrUnexpectedEOF))
		n = left
	}
	b := d.in[:n]
	d.in = d.in[n:]
	return b
}

// index reads a position among the n symbols or branches of s.
func (d *decoder) index(s *Schema, n int) (int64, bool) {
	i := d.long()
	if i < 0 || i >= int64(n) {
		d.fail(fmt.Errorf("%s index %d is out of range for %d choices", s.kind, i, n))
	}
	return i, d.err == nil
}

// value decodes a value that is inside depth records, arrays and maps.
func (d *decoder) value(s *Schema, depth int) {
	if depth > maxDepth {
		d.fail(errDepth)
	}
	if d.err != nil {
		return
	}
	switch s.kind {
	case "null":
		d.write("null")
	case "boolean":
		if b := d.take(1); d.err == nil {
			if b[0] > 1 {
				d.fail(fmt.Errorf("a boolean is %d instead of 0 or 1", b[0]))
			}
			d.write(strconv.FormatBool(b[0] == 1))
		}
	case "int", "long":
		if v := d.long(); s.kind == "int" && v != int64(int32(v)) {
			d.fail(fmt.Errorf("int %d does not fit in 32 bits", v))
		} else if d.err == nil {
			d.out = appendInteger(d.out, v, s.logical)
		}
	case "float":
		if b := d.take(4); d.err == nil {
			d.out = appendFloat(d.out, float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
		}
	case "double":
		if b := d.take(8); d.err == nil {
			d.out = appendFloat(d.out, math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
		}
	case "string":
		d.string()
	case "bytes":
		d.bytes(s, d.long())
	case "fixed":
		d.bytes(s, s.size)
	case "enum":
		if i, ok := d.index(s, len(s.symbols)); ok {
			d.out = recordjson.AppendString(d.out, []byte(s.symbols[i]))
		}
	case "union":
		d.union(s, depth)
	case "record":
		if s.logical == variableScaleDecimal {
			d.variableScaleDecimal()
		} else {
			d.record(s, depth+1)
		}
	case "array":
		d.blocks("[", "]", func() { d.member(s.element, depth+1) })
	case "map":
		d.blocks("{", "}", func() {
			d.string()
			d.write(":")
			d.value(s.element, depth+1)
		})
	}
	d.fits(0) // short values are appended unchecked
}

// member decodes an array item or a record field. Only these can repeat without
// consuming data: a union branch has its index and a map value has its key.
func (d *decoder) member(s *Schema, depth int) {
	before := len(d.in)
	if d.value(s, depth); len(d.in) == before {
		if d.empty++; d.empty > maxEmptyValues {
			d.fail(fmt.Errorf("values that take no bytes exceed the limit of %d", maxEmptyValues))
		}
	}
}

func (d *decoder) record(s *Schema, depth int) {
	d.write("{")
	for i, f := range s.fields {
		if i > 0 {
			d.write(",")
		}
		d.write(f.key)
		if d.member(f.schema, depth); d.err != nil {
			d.err = inField(s, f.name, d.err)
			return
		}
	}
	d.write("}")
}

// blocks decodes an array or map. It does not check a block's count or size in
// advance, so that the items of a truncated block are still written.
func (d *decoder) blocks(opening, closing string, item func()) {
	d.write(opening)
	separator := ""
	for count := d.long(); count != 0 && d.err == nil; count = d.long() {
		items, size := uint64(count), int64(0)
		if count < 0 {
			items, size = -items, d.long()
		}
		before := len(d.in)
		for ; items > 0 && d.err == nil; items-- {
			d.write(separator)
			separator = ","
			item()
		}
		if used := int64(before - len(d.in)); count < 0 && used != size {
			d.fail(fmt.Errorf("a block declares %d bytes but holds %d", size, used))
		}
	}
	d.write(closing)
}

func (d *decoder) string() {
	n := d.long()
	if !d.fits(int(min(n, int64(len(d.in))))) {
		return
	}
	b := d.take(n)
	// Truncation may have split the last character.
	for i := 1; i < utf8.UTFMax && d.err != nil && !utf8.Valid(b); i++ {
		b = b[:len(b)-1]
	}
	if n < 0 || !utf8.Valid(b) {
		d.fail(errors.New("a string is not valid UTF-8"))
		return
	}
	before := len(d.out)
	d.out = recordjson.AppendString(d.out, b)
	if len(d.out)-d.start > maxJSONBytes { // escapes take more than was checked above
		d.out, d.err = d.out[:before], errSize
	} else if d.err != nil {
		d.out = d.out[:len(d.out)-1] // a closing quote would make it look complete
	}
}

func (d *decoder) bytes(s *Schema, n int64) {
	if s.logical != "" {
		if b := d.take(n); d.err == nil {
			d.out, d.err = appendLogicalBytes(d.out, b, s)
		}
		return
	}
	if !d.fits(base64.StdEncoding.EncodedLen(int(min(max(n, 0), int64(len(d.in)))))) {
		return
	}
	b := d.take(n)
	if d.err != nil {
		b = b[:len(b)/3*3] // padding would make it look complete
	}
	d.out = base64.StdEncoding.AppendEncode(append(d.out, '"'), b)
	d.write(`"`)
}

func appendFloat(dst []byte, f float64, bits int) []byte {
	switch abs := math.Abs(f); {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(dst, `"-Infinity"`...)
	case abs != 0 && (abs < 1e-6 || abs >= 1e21): // the thresholds of JavaScript
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}
