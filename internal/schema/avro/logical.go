package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"uuid"
)

var errDecimal = fmt.Errorf("a decimal exceeds the limit of %d digits", maxDecimalDigits)

// timeTypes are the logical types that count time from the Unix epoch or from midnight.
var timeTypes = map[string]struct {
	kind   string
	unit   time.Duration
	layout string
}{
	"date":                   {"int", 24 * time.Hour, `"2006-01-02"`},
	"time-millis":            {"int", time.Millisecond, `"15:04:05.000"`},
	"time-micros":            {"long", time.Microsecond, `"15:04:05.000000"`},
	"time-nanos":             {"long", time.Nanosecond, `"15:04:05.000000000"`}, // only Debezium has it
	"timestamp-millis":       {"long", time.Millisecond, `"2006-01-02T15:04:05.000Z"`},
	"timestamp-micros":       {"long", time.Microsecond, `"2006-01-02T15:04:05.000000Z"`},
	"timestamp-nanos":        {"long", time.Nanosecond, `"2006-01-02T15:04:05.000000000Z"`},
	"local-timestamp-millis": {"long", time.Millisecond, `"2006-01-02T15:04:05.000"`},
	"local-timestamp-micros": {"long", time.Microsecond, `"2006-01-02T15:04:05.000000"`},
	"local-timestamp-nanos":  {"long", time.Nanosecond, `"2006-01-02T15:04:05.000000000"`},
}

// setLogical applies the logical type in o, unless it is unknown or invalid for s.
func (s *Schema) setLogical(o map[string]any) error {
	name, _ := o["logicalType"].(string)
	valid := timeTypes[name].kind == s.kind
	switch name {
	case "uuid":
		valid = s.kind == "string" || s.size == 16
	case "duration":
		valid = s.size == 12
	case "big-decimal":
		valid = s.kind == "bytes"
	case "decimal":
		if scale := o["scale"]; scale != nil {
			s.scale = natural(scale)
		}
		precision := natural(o["precision"])
		fits := s.kind == "bytes" || float64(precision) <= float64(8*s.size-1)*math.Log10(2)
		valid = fits && precision > 0 && s.scale >= 0 && s.scale <= precision
		if valid && precision > maxDecimalDigits {
			return errDecimal
		}
	}
	if valid {
		s.logical = name
	}
	return nil
}

// appendInteger appends v as a date, time or duration if it is a valid one, else as a number.
func appendInteger(dst []byte, v int64, logical string) []byte {
	if logical == "" {
		return strconv.AppendInt(dst, v, 10)
	}
	if places, ok := durationPlaces[logical]; ok {
		return appendSeconds(dst, v, places)
	}
	if tt, ok := timeTypes[logical]; ok {
		var t time.Time
		if perSecond := int64(time.Second / tt.unit); perSecond > 0 {
			t = time.Unix(v/perSecond, v%perSecond*int64(tt.unit)).UTC()
		} else {
			t = time.Unix(v*int64(tt.unit/time.Second), 0).UTC()
		}
		outsideDay := strings.HasPrefix(logical, "time-") && (v < 0 || v >= int64(24*time.Hour/tt.unit))
		if year := t.Year(); year >= 1 && year <= 9999 && !outsideDay {
			return t.AppendFormat(dst, tt.layout)
		}
	}
	return strconv.AppendInt(dst, v, 10)
}

func appendLogicalBytes(dst, b []byte, s *Schema) ([]byte, error) {
	switch s.logical {
	case "uuid":
		return strconv.AppendQuote(dst, uuid.UUID(b).String()), nil
	case "duration":
		u32 := binary.LittleEndian.Uint32
		return fmt.Appendf(dst, `{"months":%d,"days":%d,"milliseconds":%d}`, u32(b), u32(b[4:]), u32(b[8:])), nil
	case "big-decimal":
		// The specification omits the layout. Java writes the unscaled value as
		// Avro bytes and then the scale as an Avro int.
		d := decoder{in: b}
		unscaled := d.take(d.long())
		scale := d.long()
		if d.err != nil || len(d.in) > 0 {
			// Not wrapped: b is complete, so the record did not end early.
			return dst, errors.New("a big-decimal is not an unscaled value followed by a scale")
		}
		return appendDecimal(dst, unscaled, scale)
	}
	return appendDecimal(dst, b, s.scale)
}

// appendDecimal appends unscaled, in big-endian two's complement, times 10^-scale.
func appendDecimal(dst, unscaled []byte, scale int64) ([]byte, error) {
	n, sign := new(big.Int).SetBytes(unscaled), ""
	if len(unscaled) > 0 && unscaled[0] >= 0x80 {
		n.Sub(new(big.Int).Lsh(big.NewInt(1), 8*uint(len(unscaled))), n)
		sign = "-"
	}
	// A digit takes less than 4 bits. The exact check has to follow the conversion.
	if n.BitLen() > 4*maxDecimalDigits || scale > maxDecimalDigits || scale < -maxDecimalDigits {
		return dst, errDecimal
	}
	digits := n.String()
	switch places := int(scale); {
	case len(digits) > maxDecimalDigits:
		return dst, errDecimal
	case places > 0:
		digits = strings.Repeat("0", max(0, places+1-len(digits))) + digits
		digits = digits[:len(digits)-places] + "." + digits[len(digits)-places:]
	case n.Sign() != 0:
		digits += strings.Repeat("0", -places)
	}
	return append(dst, `"`+sign+digits+`"`...), nil
}
