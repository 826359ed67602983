package coord

import (
	"reflect"

	"github.com/teralog/teralog/wire"
)

// A codec encodes or decodes the fields it is shown, so one function defines a
// layout for both directions. Encoding never writes to a field. Integers are
// zigzag varints; strings, byte slices and lists begin with their length.
type codec struct {
	in  *wire.Reader // nil when encoding
	out []byte
}

func (c *codec) decoding() bool { return c.in != nil }

// require fails a decoding whose input breaks an invariant.
func (c *codec) require(ok bool, what string) {
	if c.decoding() && !ok {
		c.in.Failf("invalid %s", what)
	}
}

type integer interface {
	~int | ~int16 | ~int32 | ~int64 | ~uint16 | ~uint32 | ~uint64
}

func codeInt[T integer](c *codec, v *T) {
	if !c.decoding() {
		c.out = wire.AppendVarint(c.out, int64(*v))
		return
	}
	u := c.in.Uvarint() // unlike Varint, it accepts only the shortest form
	n := int64(u>>1) ^ -int64(u&1)
	*v = T(n)
	c.require(int64(*v) == n, "integer")
}

func codeBool(c *codec, v *bool) {
	if c.decoding() {
		*v = c.in.Bool()
	} else {
		c.out = wire.AppendBool(c.out, *v)
	}
}

func codeUUID(c *codec, v *wire.UUID) {
	if c.decoding() {
		*v = c.in.UUID()
	} else {
		c.out = append(c.out, v[:]...)
	}
}

func codeString(c *codec, v *string) {
	if c.decoding() {
		*v = string(c.in.Bytes())
	} else {
		c.out = append(wire.AppendCount(c.out, len(*v)), *v...)
	}
}

// codeBytes copies what it decodes.
func codeBytes(c *codec, v *[]byte) {
	if c.decoding() {
		*v = append([]byte(nil), c.in.Bytes()...)
	} else {
		c.out = wire.AppendBytes(c.out, *v)
	}
}

// codeList grows a decoded list element by element, so a false count allocates
// nothing.
func codeList[T any](c *codec, list *[]T, element func(*codec, *T)) {
	if !c.decoding() {
		c.out = wire.AppendCount(c.out, len(*list))
		for n := range *list {
			element(c, &(*list)[n])
		}
		return
	}
	*list = nil
	count := c.in.Count(1)
	if count > 0 {
		*list = make([]T, 0, min(count, 16))
	}
	for n := 0; n < count && c.in.Err() == nil; n++ {
		var zero T
		*list = append(*list, zero)
		element(c, &(*list)[n])
	}
}

// allocated returns *p, which it first allocates when decoding.
func allocated[T any](c *codec, p **T) *T {
	if c.decoding() {
		*p = new(T)
	}
	return *p
}

func codePartitionID(c *codec, id *wire.PartitionID) {
	codeInt(c, &id.Topic)
	codeInt(c, &id.Partition)
}

func codeSetting(c *codec, s *wire.Setting) {
	codeString(c, &s.Key)
	codeString(c, &s.Value)
}

// codeFields codes a value by its declaration: a struct is its fields in order, which must
// be exported. v must be addressable.
func codeFields(c *codec, v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *bool:
		codeBool(c, p)
	case *string:
		codeString(c, p)
	case *[]byte:
		codeBytes(c, p)
	case *wire.UUID:
		codeUUID(c, p)
	default:
		codeByKind(c, v)
	}
}

func codeByKind(c *codec, v reflect.Value) {
	switch {
	case v.Kind() == reflect.Struct:
		for n := range v.NumField() {
			codeFields(c, v.Field(n))
		}
	case v.Kind() == reflect.Slice && c.decoding():
		for n, count := 0, c.in.Count(1); n < count && c.in.Err() == nil; n++ {
			v.Grow(1) // one by one, as in codeList
			v.SetLen(n + 1)
			codeFields(c, v.Index(n))
		}
	case v.Kind() == reflect.Slice:
		c.out = wire.AppendCount(c.out, v.Len())
		for n := range v.Len() {
			codeFields(c, v.Index(n))
		}
	case v.CanInt():
		n := v.Int()
		codeInt(c, &n)
		if c.decoding() {
			c.require(!v.OverflowInt(n), "integer")
			v.SetInt(n)
		}
	default:
		n := v.Uint()
		codeInt(c, &n)
		if c.decoding() {
			c.require(!v.OverflowUint(n), "integer")
			v.SetUint(n)
		}
	}
}

// codeTrailingFlag codes a flag that was added to the end of a released layout. It is left out unless set.
func codeTrailingFlag(c *codec, flag *bool) {
	if *flag || c.decoding() && c.in.Left() > 0 {
		codeBool(c, flag)
		c.require(*flag, "optional flag")
	}
}
