package wire

import (
	"math"
	"slices"
	"unsafe"
)

// The generated codecs call these functions. The generator copies this file into package
// brokerapi, so it may use only the exported names of package wire.

// An element of an array in a message encodes and decodes itself.
type element[T any] interface {
	*T
	append(dst []byte) []byte
	decode(r *Reader)
	least() int // bytes the smallest element takes, 1 or more; called on nil
}

// arrayLen reads the number of elements of an array in a message, as Count does
// and at most MaxCount.
func arrayLen(r *Reader, least int) int {
	n := r.Count(least)
	if n > MaxCount {
		r.Failf("array of %d elements, the limit is %d", n, MaxCount)
		return 0
	}
	return n
}

// readSlice reads a counted array into the memory of s, whose content is lost.
func readSlice[T any, P element[T]](r *Reader, s []T) []T {
	return readElements[T, P](r, s, arrayLen(r, P(nil).least()))
}

// readLongSlice is readSlice without the limit of MaxCount.
func readLongSlice[T any, P element[T]](r *Reader, s []T) []T {
	return readElements[T, P](r, s, r.Count(P(nil).least()))
}

func readElements[T any, P element[T]](r *Reader, s []T, n int) []T {
	s = s[:0]
	for range n {
		s = extend(s, n, r.Left())
		P(&s[len(s)-1]).decode(r)
		if r.Err() != nil {
			return s[:0]
		}
	}
	return s
}

// readStrings reads a counted array of strings, as readSlice does.
func readStrings(r *Reader, s []string) []string {
	n := arrayLen(r, 1)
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

// resize returns n elements for the caller to overwrite, in the memory of s if they
// fit. n must come from Count or arrayLen.
func resize[T any](s []T, n int) []T {
	if n > cap(s) {
		return make([]T, n)
	}
	return s[:n]
}

func readFloat(r *Reader) float64 { return math.Float64frombits(r.U64()) }

// readClone reads bytes that outlive the input.
func readClone(r *Reader) []byte { return slices.Clone(r.Bytes()) }

// readBatch reads bytes that hold at least the header of a batch. They alias the input.
func readBatch(r *Reader) Batch {
	b := r.Bytes()
	if len(b) < HeaderSize {
		r.Failf("batch of %d bytes", len(b))
	}
	return b
}

// appendSlice appends a counted array.
func appendSlice[T any, P element[T]](dst []byte, s []T) []byte {
	dst = AppendCount(dst, len(s))
	for i := range s {
		dst = P(&s[i]).append(dst)
	}
	return dst
}

// appendStrings appends a counted array of strings.
func appendStrings(dst []byte, s []string) []byte {
	dst = AppendCount(dst, len(s))
	for _, v := range s {
		dst = AppendString(dst, v)
	}
	return dst
}

func appendFloat(dst []byte, v float64) []byte { return Append64(dst, math.Float64bits(v)) }
