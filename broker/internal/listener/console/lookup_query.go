package console

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// parseFilter reads key and header. Unlike other parameters, an empty key is a condition.
func parseFilter(q *Query) (f wire.Filter) {
	encoding := q.OneOf("encoding", "text", "hex", "base64")
	decode := func(text string) []byte {
		b, err := decodeBytes(encoding, text)
		if err != nil {
			q.fail("%.100q is not %s", text, encoding)
		}
		return append([]byte{}, b...)
	}
	if q.values.Has("key") {
		f.Key = decode(q.Text("key"))
	}
	for _, text := range q.values["header"] {
		if text == "" {
			q.fail("header is empty; expected NAME or NAME=VALUE")
		}
		name, value, valued := strings.Cut(text, "=")
		h := wire.Header{Key: []byte(name)}
		if valued {
			h.Value = decode(value)
		}
		f.Headers = append(f.Headers, h)
	}
	if f.IsZero() && !q.values.Has("filter") {
		q.fail("key, header or filter is required")
	}
	if q.err == nil {
		q.err = f.Check()
	}
	return f
}

// toStdBase64 accepts the URL alphabet, and a plus that was not escaped.
var toStdBase64 = strings.NewReplacer("-", "+", "_", "/", " ", "+")

func decodeBytes(encoding, text string) ([]byte, error) {
	switch encoding {
	case "hex":
		return hex.DecodeString(strings.TrimPrefix(strings.Join(strings.Fields(text), ""), "0x"))
	case "base64":
		return base64.RawStdEncoding.DecodeString(strings.TrimRight(toStdBase64.Replace(text), "="))
	}
	return []byte(text), nil
}

// The open ends of a time window.
const (
	noFrom int64 = math.MinInt64
	noTo   int64 = math.MaxInt64
)

// A lookupCursor is all that a look-up keeps between requests, so any broker can continue it.
// Partitions begin in order and few are open, so its size does not depend on their number.
type lookupCursor struct {
	from, to int64 // the window in Unix milliseconds, fixed by the first request; to is exclusive
	gaps     int64 // the ranges and partitions that could not be searched
	next     int64 // the first partition not yet begun
	open     []*lookupRange
}

// A lookupRange is the offsets to search in a partition, or in a shard of the delay coordinator.
type lookupRange struct {
	partition       int32
	start, at, stop wire.Offset // stop is exclusive, and unresolved at first
}

const unresolved wire.Offset = math.MaxInt64

// lookupSeed ties a cursor to its question. With another, or a recreated topic, it would skip records.
func lookupSeed(q *Query, t *coord.Topic) uint32 {
	question := maps.Clone(q.values)
	question.Del("resume")
	question.Del("limit")
	return crc32.ChecksumIEEE(fmt.Append(nil, q.request.URL.Path, uint64(t.ID), question.Encode()))
}

func (c *lookupCursor) encode(seed uint32) string {
	numbers := []int64{c.from, c.to, c.gaps, c.next}
	for _, r := range c.open {
		numbers = append(numbers, int64(r.partition), int64(r.start), int64(r.at), int64(r.stop))
	}
	b := make([]byte, crc32.Size)
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	binary.BigEndian.PutUint32(b, crc32.Update(seed, crc32.IEEETable, b[crc32.Size:]))
	return base64.RawURLEncoding.EncodeToString(b)
}

func decodeLookupCursor(text string, seed uint32) (c lookupCursor, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < crc32.Size || binary.BigEndian.Uint32(b) != crc32.Update(seed, crc32.IEEETable, b[crc32.Size:]) {
		return c, false
	}
	b, ok = b[crc32.Size:], true
	number := func(low, high int64) int64 {
		n, size := binary.Varint(b)
		ok = ok && size > 0 && low <= n && n <= high
		b = b[max(size, 0):]
		return n
	}
	offset := func() wire.Offset { return wire.Offset(number(0, math.MaxInt64)) }
	c = lookupCursor{from: number(noFrom, noTo), to: number(noFrom, noTo), gaps: number(0, math.MaxInt64), next: number(0, math.MaxInt32)}
	for ok && len(b) > 0 && len(c.open) < maxOpenRanges {
		c.open = append(c.open, &lookupRange{int32(number(0, c.next-1)), offset(), offset(), offset()})
	}
	return c, ok && len(b) == 0
}

func firstLookupCursor(q *Query, now time.Time) lookupCursor {
	bound := func(name string, open int64) int64 {
		if q.Text(name) == "" {
			return open
		}
		at, err := units.ParseTime(q.Text(name), now)
		if err != nil {
			q.fail("%s: %v", name, err)
		}
		return at
	}
	c := lookupCursor{from: bound("from", noFrom), to: bound("to", noTo)}
	if c.from >= c.to {
		q.fail("from must be earlier than to")
	}
	return c
}

// progress returns the share that has been searched of so many partitions.
func (c *lookupCursor) progress(partitions int) float64 {
	done := float64(c.next) - float64(len(c.open))
	for _, r := range c.open {
		done += float64(r.at-r.start) / float64(max(r.stop-r.start, 1))
	}
	return math.Floor(1000*done/float64(partitions)) / 1000
}
