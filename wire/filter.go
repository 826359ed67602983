package wire

import (
	"bytes"
	"slices"
)

// A Filter selects records by their key and headers, which are compared byte by byte.
// A record must meet all conditions. The zero Filter selects every record.
type Filter struct {
	Key     []byte   // nil: any key, or none
	Headers []Header // one with a nil Value asks only for its name
}

// Limits of a Filter, inclusive.
const (
	maxFilterHeaders = 16
	maxFilterBytes   = 64 << 10
)

// IsZero reports whether f has no condition.
func (f *Filter) IsZero() bool { return f.Key == nil && len(f.Headers) == 0 }

// Check returns INVALID_REQUEST if f has more than 16 headers, or more than 64 KiB in all.
func (f *Filter) Check() error {
	size := len(f.Key)
	for _, h := range f.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if len(f.Headers) > maxFilterHeaders || size > maxFilterBytes {
		return Errorf(CodeInvalidRequest, "the filter has %d headers and %d bytes; the limits are %d and %d",
			len(f.Headers), size, maxFilterHeaders, maxFilterBytes)
	}
	return nil
}

// Matches reports whether f selects r.
func (f *Filter) Matches(r *Record) bool {
	if !meets(r.Key, f.Key) {
		return false
	}
	for _, want := range f.Headers {
		same := func(h Header) bool { return bytes.Equal(h.Key, want.Key) && meets(h.Value, want.Value) }
		if !slices.ContainsFunc(r.Headers, same) {
			return false
		}
	}
	return true
}

func meets(have, want []byte) bool { return want == nil || have != nil && bytes.Equal(have, want) }

// AppendMatching appends the verified batch b with only the records at or after from that f
// selects, or nothing if there are none. The result keeps b's offsets, producer and transaction.
func (b Batch) AppendMatching(dst []byte, d *Decoder, f *Filter, from Offset) ([]byte, error) {
	var keep []bool
	index := 0
	err := b.Records(d, func(r *Record) error {
		if r.Offset >= from && f.Matches(r) {
			if keep == nil {
				keep = make([]bool, b.Count())
			}
			keep[index] = true
		}
		index++
		return nil
	})
	if err != nil || keep == nil {
		return dst, err
	}
	return b.appendSubset(dst, d, keep, b.Attributes())
}

func appendFilter(dst []byte, f Filter) []byte {
	return appendHeaders(appendNullable(dst, f.Key), f.Headers)
}

// readFilter copies the bytes, since a fetch outlives its frame.
func readFilter(r *Reader) Filter {
	return Filter{Key: readNullable(r), Headers: readSomeHeaders(r, maxFilterHeaders)}
}

func appendHeaders(dst []byte, headers []Header) []byte {
	dst = AppendCount(dst, len(headers))
	for _, h := range headers {
		dst = appendNullable(AppendBytes(dst, h.Key), h.Value)
	}
	return dst
}

func readHeaders(r *Reader) []Header { return readSomeHeaders(r, MaxHeaders) }

func readSomeHeaders(r *Reader, limit int) (headers []Header) {
	count := r.Count(2)
	if count > limit {
		r.Failf("%d headers, the limit is %d", count, limit)
		return nil
	}
	for range count {
		headers = append(headers, Header{Key: bytes.Clone(r.Bytes()), Value: readNullable(r)})
	}
	return headers
}

func appendNullable(dst, b []byte) []byte {
	if b == nil {
		return AppendBool(dst, false)
	}
	return AppendBytes(AppendBool(dst, true), b)
}

func readNullable(r *Reader) []byte {
	if !r.Bool() {
		return nil
	}
	return append([]byte{}, r.Bytes()...)
}
