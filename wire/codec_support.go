package wire

import (
	"math"
	"slices"
	"unsafe"
)

// The generated codecs call these functions, in this package and in others.

// ArrayLen reads the number of elements of an array in a message, as Count does
// and at most MaxCount.
func (r *Reader) ArrayLen(least int) int {
	n := r.Count(least)
	if n > MaxCount {
		r.Failf("array of %d elements, the limit is %d", n, MaxCount)
		return 0
	}
	return n
}

// ReadSlice reads a counted array into the memory of s, whose content is lost.
// least is called with nil, and returns the bytes of the smallest element, 1 or more.
func ReadSlice[T any](r *Reader, s []T, least func(*T) int, decode func(*T, *Reader)) []T {
	return readElements(r, s, r.ArrayLen(least(nil)), decode)
}

// ReadLongSlice is ReadSlice without the limit of MaxCount.
func ReadLongSlice[T any](r *Reader, s []T, least func(*T) int, decode func(*T, *Reader)) []T {
	return readElements(r, s, r.Count(least(nil)), decode)
}

func readElements[T any](r *Reader, s []T, n int, decode func(*T, *Reader)) []T {
	s = s[:0]
	for range n {
		s = extend(s, n, r.Left())
		decode(&s[len(s)-1], r)
		if r.Err() != nil {
			return s[:0]
		}
	}
	return s
}

// ReadStrings reads a counted array of strings, as ReadSlice does.
func ReadStrings(r *Reader, s []string) []string {
	n := r.ArrayLen(1)
	s = s[:0]
	for range n {
		s = extend(s, n, r.Left())
		s[len(s)-1] = r.String()
		if r.Err() != nil {
			return s[:0]
		}
	}
	return s
}

// extend appends a zero element to s, which is to hold n in the end. Capacities
// follow the series …, n/64, n/8, n, so together they cost about 8/7 of the last.
// The count alone is not trusted: a capacity needs as many bytes left in the
// input as it takes in memory, or an eighth of its elements decoded.
func extend[T any](s []T, n, left int) []T {
	const growth = 8
	var zero T
	if len(s) == cap(s) {
		for limit := max(growth*len(s), left/int(unsafe.Sizeof(zero)), 1); n > limit; {
			n = (n + growth - 1) / growth
		}
		s = slices.Grow(s, n-len(s))
	}
	return append(s, zero)
}

// Resize returns n elements for the caller to overwrite, in the memory of s if they
// fit. n must come from Count or ArrayLen.
func Resize[T any](s []T, n int) []T {
	if n > cap(s) {
		return make([]T, n)
	}
	return s[:n]
}

// ReadFloat reads the bits of a float64.
func ReadFloat(r *Reader) float64 { return math.Float64frombits(r.U64()) }

// ReadClone reads bytes that outlive the input.
func ReadClone(r *Reader) []byte { return slices.Clone(r.Bytes()) }

// ReadBatch reads bytes that hold at least the header of a batch. They alias the input.
func ReadBatch(r *Reader) Batch {
	b := r.Bytes()
	if len(b) < HeaderSize {
		r.Failf("batch of %d bytes", len(b))
	}
	return b
}

// AppendSlice appends a counted array.
func AppendSlice[T any](dst []byte, s []T, encode func(*T, []byte) []byte) []byte {
	dst = AppendCount(dst, len(s))
	for i := range s {
		dst = encode(&s[i], dst)
	}
	return dst
}

// AppendStrings appends a counted array of strings.
func AppendStrings(dst []byte, s []string) []byte {
	dst = AppendCount(dst, len(s))
	for _, v := range s {
		dst = AppendString(dst, v)
	}
	return dst
}

// AppendFloat appends the bits of v.
func AppendFloat(dst []byte, v float64) []byte { return Append64(dst, math.Float64bits(v)) }
