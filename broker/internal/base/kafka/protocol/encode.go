package protocol

import (
	"encoding/binary"
	"math"
	"reflect"
)

// Spliced is the length of a byte field whose content the sender inserts
// itself, so that records are not copied into the message.
type Spliced uint32

// An Encoder builds one frame at a time and reuses its memory. The zero value
// is ready.
type Encoder struct {
	Bytes   []byte // the frame without its spliced content
	Splices []int  // positions in Bytes of the Spliced fields that are not empty
	Errors  []Code // the frame's codes, other than OK

	format       Format
	splicedBytes int
}

// Request encodes the struct that m points to as a request frame.
func (e *Encoder) Request(h Header, m any) {
	e.begin()
	e.message(&h)
	e.format = h.Format()
	e.noTags()
	e.finish(m)
}

// Response encodes the struct that m points to as the response to request h.
func (e *Encoder) Response(h Header, m any) {
	e.begin()
	e.integer(int64(h.CorrelationID), 4)
	e.format = h.Format()
	if h.Key != APIVersions { // the client does not know the response's version yet
		e.noTags()
	}
	e.finish(m)
}

// Marshal encodes the struct that m points to, without a frame.
func Marshal(m any, f Format) []byte {
	e := Encoder{format: f}
	e.message(m)
	return e.Bytes
}

func (e *Encoder) begin() {
	*e = Encoder{Bytes: append(e.Bytes[:0], 0, 0, 0, 0), Splices: e.Splices[:0], Errors: e.Errors[:0]}
}

func (e *Encoder) finish(m any) {
	e.message(m)
	binary.BigEndian.PutUint32(e.Bytes, uint32(len(e.Bytes)-4+e.splicedBytes))
}

func (e *Encoder) message(m any) {
	switch m := m.(type) {
	case *ProduceResponse:
		e.produceResponse(m)
	case *FetchResponse:
		e.fetchResponse(m)
	default:
		e.declared(m)
	}
}

// declared encodes m by reflection.
func (e *Encoder) declared(m any) {
	v := reflect.ValueOf(m).Elem()
	e.value(v, schemaOf(v.Type()), false)
}

func (e *Encoder) value(v reflect.Value, s *schema, nullable bool) {
	switch v.Kind() {
	case reflect.Bool:
		if v.Bool() {
			e.integer(1, 1)
		} else {
			e.integer(0, 1)
		}
	case reflect.String, reflect.Pointer:
		if v.IsZero() && (nullable || v.Kind() == reflect.Pointer) {
			e.length(-1, stringPrefix)
			return
		}
		e.text(reflect.Indirect(v).String())
	case reflect.Array:
		e.Bytes = append(e.Bytes, v.Bytes()...)
	case reflect.Slice:
		e.slice(v, s, nullable)
	case reflect.Struct:
		if nullable && v.IsZero() {
			e.integer(-1, 1)
			return
		} else if nullable {
			e.integer(1, 1)
		}
		for i := range s.fields {
			if f := &s.fields[i]; f.in(e.format.Version) && !f.tagged {
				e.value(v.Field(i), f, f.nullable)
			}
		}
		e.tags(v, s)
	case reflect.Float64:
		e.integer(int64(math.Float64bits(v.Float())), 8)
	case reflect.Uint32: // Spliced
		e.splice(int(v.Uint()))
	default:
		if v.Type() == reflect.TypeFor[Code]() {
			e.code(Code(v.Int()))
		} else {
			e.integer(v.Int(), int(v.Type().Size()))
		}
	}
}

func (e *Encoder) code(c Code) {
	e.integer(int64(c), 2)
	if c != OK {
		e.Errors = append(e.Errors, c)
	}
}

func (e *Encoder) slice(v reflect.Value, s *schema, nullable bool) {
	if nullable && v.IsNil() {
		e.length(-1, arrayPrefix)
		return
	}
	e.length(v.Len(), arrayPrefix)
	if v.Type().Elem().Kind() == reflect.Uint8 {
		e.Bytes = append(e.Bytes, v.Bytes()...)
		return
	}
	for i := range v.Len() {
		e.value(v.Index(i), s, false)
	}
}

func (e *Encoder) length(n, prefix int) {
	if e.format.Flexible {
		e.Bytes = binary.AppendUvarint(e.Bytes, uint64(n+1))
	} else {
		e.integer(int64(n), prefix)
	}
}

func (e *Encoder) noTags() {
	if e.format.Flexible {
		e.Bytes = append(e.Bytes, 0)
	}
}

func (e *Encoder) integer(n int64, size int) {
	end := len(e.Bytes) + size
	e.Bytes = binary.BigEndian.AppendUint64(e.Bytes, uint64(n)<<(64-8*size))
	e.Bytes = e.Bytes[:end]
}

func (e *Encoder) text(s string) {
	s = s[:min(len(s), math.MaxInt16)] // an error message may quote a long name
	e.length(len(s), stringPrefix)
	e.Bytes = append(e.Bytes, s...)
}

func (e *Encoder) splice(n int) {
	e.length(n, arrayPrefix)
	if n > 0 {
		e.Splices = append(e.Splices, len(e.Bytes))
		e.splicedBytes += n
	}
}
