package wire

import (
	"encoding/binary"
	"math"
)

// ErrTimeOverflow refuses a batch in which the base time plus a record's delta
// does not fit 64 bits. Such a batch is still readable; the sum wraps around.
var ErrTimeOverflow = Errorf(CodeInvalidBatch, "batch: a record's timestamp overflows 64 bits")

func sumOverflows(base, delta int64) bool { return (base+delta < base) != (delta < 0) }

// Validate checks what Verify leaves out: that every record of b can be read,
// and that none is newer than MaxTime, which would hide it from look-ups by
// time. b must be verified. A compressed batch is decompressed through d. The
// error's code is INVALID_BATCH, or TOO_LARGE above the decoder's limit.
func (b Batch) Validate(d *Decoder) error {
	section, err := d.Section(b)
	if err != nil {
		if CodeOf(err) == CodeTooLarge {
			return err
		}
		return Errorf(CodeInvalidBatch, "batch: %v", err)
	}
	maxTime, err := b.scanRecords(section)
	if err == nil && maxTime > b.MaxTime() {
		err = Errorf(CodeInvalidBatch, "batch: maxTime is %d, but a record has time %d", b.MaxTime(), maxTime)
	}
	return err
}

// scanRecords checks the uncompressed records of b by the rules of a Decoder,
// without building them, and returns their greatest event time.
func (b Batch) scanRecords(section []byte) (maxTime int64, err error) {
	maxTime = math.MinInt64
	baseTime, lastDelta := b.BaseTime(), int64(b.LastOffsetDelta())
	previous, at, overflow := int64(-1), 0, false
	for i := range b.Count() {
		timeDelta, offsetDelta, end := scanSmallRecord(section, at)
		if end == malformed {
			timeDelta, offsetDelta, end = scanRecord(section, at)
		}
		if end == malformed || offsetDelta <= previous || offsetDelta > lastDelta {
			return 0, Errorf(CodeInvalidBatch, "batch: record %d of %d is malformed", i+1, b.Count())
		}
		maxTime, previous, at = max(maxTime, baseTime+timeDelta), offsetDelta, end
		overflow = overflow || sumOverflows(baseTime, timeDelta)
	}
	if at != len(section) {
		return 0, Errorf(CodeInvalidBatch, "batch: %d bytes follow the last record", len(section)-at)
	}
	if overflow {
		return 0, ErrTimeOverflow
	}
	return maxTime, nil
}

// malformed is a position beyond every section. The scanning functions pass it
// on, so that a record needs one check at its end.
const malformed = math.MaxInt32 - 1

// scanSmallRecord is a faster scanRecord for records whose varints have one or
// two bytes, which is where the cost per record matters. It answers malformed
// for any other record and near the end of p.
func scanSmallRecord(p []byte, at int) (timeDelta, offsetDelta int64, end int) {
	const prefix = 9 // size, attributes, two deltas and the key's length
	if at+prefix > len(p) {
		return 0, 0, malformed
	}
	size, at := shortVarint(p, at)
	if end = at + size>>1; size&1 != 0 || end+2 > len(p) || p[at] != 0 {
		return 0, 0, malformed
	}
	time, at := shortVarint(p, at+1)
	offset, at := shortVarint(p, at)
	if at = skipShort(p, skipShort(p, at, end), end); at >= end {
		return 0, 0, malformed
	}
	headers, at := shortVarint(p, at)
	for headers < longVarint && headers > 0 && at < end && p[at]&1 == 0 {
		at, headers = skipShort(p, skipShort(p, at, end), end), headers-2
	}
	if headers != 0 || at != end || size|time|offset >= longVarint {
		return 0, 0, malformed
	}
	return int64(time>>1 ^ -(time & 1)), int64(offset>>1 ^ -(offset & 1)), end
}

// longVarint is the least that shortVarint returns for more than two bytes.
const longVarint = 1 << 14

// shortVarint reads up to two bytes of a varint and leaves it zigzag-encoded.
func shortVarint(p []byte, at int) (u, next int) {
	if u = int(p[at]); u < 0x80 {
		return u, at + 1
	}
	return u&0x7f | int(p[at+1])<<7, at + 2
}

// skipShort skips a short length of at least -1, and that many bytes.
func skipShort(p []byte, at, end int) int {
	if at < end {
		if u, next := shortVarint(p, at); u == 1 || u&(longVarint|1) == 0 {
			return next + u>>1
		}
	}
	return malformed
}

// scanRecord returns the deltas of the record at p[at:] and where it ends.
func scanRecord(p []byte, at int) (timeDelta, offsetDelta int64, end int) {
	size, at := scanVarint(p, at, binary.MaxVarintLen32)
	if size < 1 || size > int64(len(p)-at) || p[at] != 0 {
		return 0, 0, malformed
	}
	p = p[:at+int(size)]
	timeDelta, at = scanVarint(p, at+1, binary.MaxVarintLen64)
	offsetDelta, at = scanVarint(p, at, binary.MaxVarintLen32)
	at = skipBytes(p, skipBytes(p, at, -1), -1)
	headers, at := scanVarint(p, at, binary.MaxVarintLen32)
	for ; headers > 0 && at < len(p); headers-- {
		at = skipBytes(p, skipBytes(p, at, 0), -1)
	}
	if headers != 0 || at != len(p) {
		return 0, 0, malformed
	}
	return timeDelta, offsetDelta, at
}

// skipBytes skips a length, which is at least minLength, and that many bytes.
func skipBytes(p []byte, at int, minLength int64) (next int) {
	n, at := scanVarint(p, at, binary.MaxVarintLen32)
	if n < minLength || n > int64(len(p)-at) {
		return malformed
	}
	return at + int(max(n, 0))
}

// scanVarint reads a zigzag varint of at most maxBytes. It is small enough to
// be inlined.
func scanVarint(p []byte, at, maxBytes int) (v int64, next int) {
	var u uint64
	for shift := 0; uint(at) < uint(len(p)) && shift < 7*maxBytes; shift += 7 {
		c := uint64(p[at])
		at++
		u |= c & 0x7f << (shift & 63)
		if c < 0x80 && (shift < 63 || c < 2) {
			return int64(u>>1 ^ -(u & 1)), at
		}
	}
	return 0, malformed
}
