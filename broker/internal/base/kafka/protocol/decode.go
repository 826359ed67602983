package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
)

// MaxElements bounds the array elements of one message, inclusive.
const MaxElements = 1 << 17

var (
	errTruncated = errors.New("the message is truncated")
	errLength    = errors.New("a length is out of range")
	errElements  = fmt.Errorf("the message has more than %d array elements", MaxElements)
)

// A decoder keeps its first error and reads zeros from then on.
type decoder struct {
	Format
	rest     []byte
	elements int // so far, less those allowed beyond MaxElements
	err      error
}

// Decode fills the zero struct that m points to. Byte slices alias b and keep
// its capacity, which tells their position. Like Kafka, it ignores bytes that
// follow the message.
func Decode(b []byte, m any, f Format) error {
	d, v := decoder{Format: f, rest: b}, reflect.ValueOf(m).Elem()
	d.value(v, schemaOf(v.Type()))
	return d.err
}

// maxResponseElements suffices for the metadata of 200,000 partitions with three replicas.
const maxResponseElements = 1 << 21

var errCorrelation = errors.New("the response belongs to another request")

// DecodeResponse is Decode for the response to request h, without its length prefix.
func DecodeResponse(frame []byte, h Header, m any) error {
	d, v := decoder{Format: h.Format(), rest: frame, elements: MaxElements - maxResponseElements}, reflect.ValueOf(m).Elem()
	if d.integer(4) != int64(h.CorrelationID) {
		d.fail(errCorrelation)
	}
	if h.Key != APIVersions {
		d.skipTags()
	}
	if d.value(v, schemaOf(v.Type())); d.err == errElements {
		return fmt.Errorf("the response has more than %d array elements", maxResponseElements)
	}
	return d.err
}

func (d *decoder) value(v reflect.Value, s *schema) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(d.integer(1) != 0)
	case reflect.Float64:
		v.SetFloat(math.Float64frombits(uint64(d.integer(8))))
	case reflect.String:
		v.SetString(string(d.bytes(stringPrefix)))
	case reflect.Pointer:
		if b := d.bytes(stringPrefix); b != nil {
			v.Set(reflect.ValueOf(new(string(b))))
		}
	case reflect.Array:
		copy(v.Bytes(), d.take(v.Len()))
	case reflect.Slice:
		d.slice(v, s)
	case reflect.Struct:
		if s.optional && d.integer(1) < 0 {
			return
		}
		for i := range s.fields {
			if f := &s.fields[i]; f.in(d.Version) && !f.tagged {
				d.value(v.Field(i), f)
			} else if f.absent != 0 {
				v.Field(i).SetInt(f.absent)
			}
		}
		d.tags(v, s)
	case reflect.Uint32: // Spliced
		v.SetUint(uint64(len(d.bytes(arrayPrefix))))
	default:
		v.SetInt(d.integer(int(v.Type().Size())))
	}
}

func (d *decoder) slice(v reflect.Value, s *schema) {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		v.SetBytes(d.bytes(arrayPrefix))
		return
	}
	n := d.arrayLength()
	if n < 0 {
		return
	}
	v.Grow(max(n, 1))
	v.SetLen(n)
	for i := 0; i < n && d.err == nil; i++ {
		d.value(v.Index(i), s)
	}
}

// arrayLength is length for an array, whose elements count towards MaxElements.
func (d *decoder) arrayLength() int {
	n := d.length(arrayPrefix)
	d.elements += max(n, 0)
	if d.elements > MaxElements {
		d.fail(errElements)
		return -1
	}
	return n
}

// length returns -1 for null or an error, and never more than the bytes left.
func (d *decoder) length(prefix int) int {
	var n int
	if d.Flexible {
		n = d.uvarint() - 1
	} else {
		n = int(d.integer(prefix))
	}
	if n < -1 || n > len(d.rest) || prefix == stringPrefix && n > math.MaxInt16 {
		d.fail(errLength)
	}
	if d.err != nil {
		return -1
	}
	return n
}

func (d *decoder) bytes(prefix int) []byte {
	if n := d.length(prefix); n >= 0 {
		return d.take(n)
	}
	return nil
}

func (d *decoder) integer(size int) (n int64) {
	for _, b := range d.take(size) {
		n = n<<8 | int64(b)
	}
	unused := 64 - 8*size
	return n << unused >> unused
}

func (d *decoder) uvarint() int {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > math.MaxInt32 {
		d.fail(errLength)
		return 0
	}
	d.rest = d.rest[size:]
	return int(n)
}

func (d *decoder) take(n int) (b []byte) {
	if n > len(d.rest) {
		d.fail(errTruncated)
		return nil
	}
	b, d.rest = d.rest[:n], d.rest[n:]
	return b
}

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err, d.rest = err, nil
	}
}
