package units

import (
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// sizeUnits is keyed by the unit in lower case, without its final "b".
var sizeUnits = map[string]int64{
	"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12, "p": 1e15,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40, "pi": 1 << 50,
}

// cutNumber splits s into a leading decimal number, the letters of its unit and
// the rest. The number is nil if there is none.
func cutNumber(s string) (n *big.Rat, unit, rest string) {
	rest = strings.TrimLeft(s, "0123456789.")
	if digits := s[:len(s)-len(rest)]; len(digits) <= 64 {
		n, _ = new(big.Rat).SetString(digits)
	}
	s = strings.TrimSpace(rest)
	rest = strings.TrimLeftFunc(s, unicode.IsLetter)
	return n, s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// ParseSize reads a number of bytes such as 4096, 64KiB, "1.5 GiB", 64mb or 1G.
// Units with an i count in powers of 1024, the others in powers of 1000; case
// does not matter. The result is never negative and always whole.
func ParseSize(s string) (int64, error) {
	n, unit, rest := cutNumber(strings.TrimSpace(s))
	scale := sizeUnits[strings.TrimSuffix(strings.ToLower(unit), "b")]
	if n != nil && scale != 0 && rest == "" {
		if n.Mul(n, big.NewRat(scale, 1)); n.IsInt() && n.Num().IsInt64() {
			return n.Num().Int64(), nil
		}
	}
	return 0, fmt.Errorf("%q is not a size; write it like 4096, 64KiB or 1.5GiB", s)
}

// FormatSize writes n bytes in the largest binary unit that divides it, so
// that ParseSize gives n back.
func FormatSize(n int64) string {
	for _, u := range []struct {
		suffix string
		shift  uint
	}{{"TiB", 40}, {"GiB", 30}, {"MiB", 20}, {"KiB", 10}} {
		if n != 0 && n%(1<<u.shift) == 0 {
			return strconv.FormatInt(n>>u.shift, 10) + u.suffix
		}
	}
	return strconv.FormatInt(n, 10)
}

// durationUnit returns the length of a unit, 0 if it is unknown.
func durationUnit(name string) time.Duration {
	if name == "M" { // months or minutes
		return 0
	}
	switch strings.ToLower(name) {
	case "y", "yr", "yrs", "year", "years":
		return 365 * 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "ms":
		return time.Millisecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ns":
		return time.Nanosecond
	}
	return 0
}

// ParseDuration reads a duration such as 250ms, 1h30m, 1.5d, 2w or "7 days". It
// takes what time.ParseDuration takes, plus y (365 days), w (7 days) and d (24 hours)
// as the first parts. The result is never negative.
func ParseDuration(s string) (time.Duration, error) {
	bad := fmt.Errorf("%q is not a duration; write it like 250ms, 90s, 1h30m or 7d", s)
	var total, previous time.Duration
	for rest := strings.TrimSpace(s); rest != "" || previous == 0; {
		if d, err := time.ParseDuration(rest); err == nil && d >= 0 && d <= math.MaxInt64-total {
			return total + d, nil
		}
		n, name, after := cutNumber(rest)
		unit := durationUnit(name)
		if n == nil || unit == 0 || previous != 0 && unit >= previous {
			return 0, bad
		}
		n.Mul(n, big.NewRat(int64(unit), 1))
		d := new(big.Int).Quo(n.Num(), n.Denom())
		if !d.IsInt64() || time.Duration(d.Int64()) > math.MaxInt64-total {
			return 0, bad
		}
		total, previous, rest = total+time.Duration(d.Int64()), unit, after
	}
	return total, nil
}

// ParseDelay is ParseDuration, but returns 0 for a negative duration: its writer computed it
// from a time that had passed.
func ParseDelay(s string) (time.Duration, error) {
	s, negative := strings.CutPrefix(strings.TrimSpace(s), "-")
	d, err := ParseDuration(s)
	if negative {
		return 0, err
	}
	return d, err
}

// FormatDuration writes d so that ParseDuration gives it back, in days where
// it is a whole number of them.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	s := d.String()
	for _, zero := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(s, zero) {
			s = s[:len(s)-2]
		}
	}
	return s
}

// ParseTime reads a point in time as milliseconds since the Unix epoch: a
// number of more than 10 digits counts milliseconds, a shorter one seconds; else
// a date (2006-01-02, midnight UTC), an RFC 3339 time with or without seconds,
// "now", or a duration before now (-15m). A space may replace the T, and a time
// without a zone is UTC.
func ParseTime(s string, now time.Time) (int64, error) {
	if s = strings.TrimSpace(s); strings.EqualFold(s, "now") {
		return now.UnixMilli(), nil
	}
	if ago, ok := strings.CutPrefix(s, "-"); ok {
		d, err := ParseDuration(ago)
		if err != nil {
			return 0, err
		}
		return now.Add(-d).UnixMilli(), nil
	}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		if len(s) > 10 {
			return n, nil
		}
		return n * 1000, nil
	}
	for _, clock := range []string{"", "T15:04:05", "T15:04", " 15:04:05", " 15:04"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " UTC"} {
			// A date takes no zone: 2026-01-01-10:00 more likely means ten o'clock.
			if t, err := time.Parse("2006-01-02"+clock+zone, strings.ToUpper(s)); err == nil && (clock != "" || zone == "") {
				return t.UnixMilli(), nil
			}
		}
	}
	return 0, fmt.Errorf("%q is not a time; write it like 2026-09-18T10:00:00Z, 2026-09-18, 1789034400000 (ms) or -15m", s)
}

// AppendTime appends milliseconds since the Unix epoch as a time in UTC, or "-" for the value that stands for no time.
func AppendTime(dst []byte, ms int64) []byte {
	if ms < -1<<60 {
		return append(dst, '-')
	}
	t := time.UnixMilli(ms).UTC()
	if y := t.Year(); y < 0 || y > 9999 {
		return fmt.Appendf(dst, "%d ms", ms)
	}
	return t.AppendFormat(dst, time.RFC3339Nano)
}
