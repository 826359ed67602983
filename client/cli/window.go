package cli

import (
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// A place names a point of every partition at once, before the partitions
// were asked where it lies.
type place struct {
	kind placeKind
	n    int64 // an offset, a number of records, or milliseconds since the epoch
}

type placeKind uint8

const (
	atStart  placeKind = iota // the first record there is, n records further
	atEnd                     // behind the newest record, n records back
	atOffset                  // offset n
	atTime                    // the first record at or after time n
	never                     // only as the end of a window: go on waiting
)

// A window is what --from asks for: records from one place up to, and not
// including, another.
type window struct{ from, to place }

const windowHelp = `  start, end       the oldest record; only new records (also beginning, earliest, latest)
  N, +N, -N        offset N; N records after the start; the newest N
  N1:N2, :N, :end  a range of offsets, without its end
  @TIME, -15m      the first record at or after a time; a date needs no @
  @TIME1:TIME2     a range of times, without its end; TIME2 may be +15m
TIME is RFC 3339, 2026-01-01, '2026-01-01 10:00:00' (UTC), Unix seconds or ms, now or -15m`

var datePrefix = regexp.MustCompile(`^\d{4}-\d\d-\d\d`)

// explain states how the times of the window's text s were read, where the user
// may have meant others.
func (w window) explain(notes io.Writer, name, s string) {
	s = strings.TrimPrefix(s, "@")
	explain := func(text string, p place) bool {
		ms, err := wire.ParseTime(text, time.Now())
		ok := err == nil && p == place{atTime, ms}
		if ok {
			explainTime(notes, name, text, ms)
		}
		return ok
	}
	for i := len(s); i > 0; i-- {
		if (i == len(s) || s[i] == ':') && explain(s[:i], w.from) {
			break
		}
	}
	for i := range len(s) {
		if s[i] == ':' && explain(strings.TrimPrefix(s[i+1:], "@"), w.to) {
			break
		}
	}
}

// parseWindow reads the grammar of --from. A window of time may hold colons
// inside its times, so every colon is tried as the one in the middle; a text
// that is one time as a whole is never cut.
func parseWindow(s string, now time.Time) (window, error) {
	if t, ok := strings.CutPrefix(s, "@"); ok || s == "now" || datePrefix.MatchString(s) {
		return parseTimes(t, now)
	}
	left, right, isRange := strings.Cut(s, ":")
	w := window{to: place{kind: never}}
	var err error
	if left != "" || !isRange {
		if w.from, err = parsePlace(left, now); err != nil {
			return w, err
		}
	}
	if right != "" {
		if w.to, err = parsePlace(right, now); err != nil {
			return w, err
		}
	}
	if w.from.kind == atOffset && w.to.kind == atOffset && w.to.n < w.from.n {
		return w, fmt.Errorf("%q ends before it begins", s)
	}
	return w, nil
}

func parsePlace(s string, now time.Time) (place, error) {
	switch strings.ToLower(s) {
	case "start", "beginning", "earliest", "oldest":
		return place{kind: atStart}, nil
	case "end", "latest", "newest":
		return place{kind: atEnd}, nil
	}
	digits := strings.TrimLeft(s, "+-")
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil && strings.HasPrefix(s, "-") {
		if t, err := wire.ParseTime(s, now); err == nil {
			return place{atTime, t}, nil
		}
	}
	switch {
	case err != nil || len(s) > len(digits)+1:
		return place{}, fmt.Errorf("%q is not a position; write it like start, end, 42, -10, 10:20, 2026-01-01 or -15m", s)
	case s[0] == '+':
		return place{atStart, n}, nil
	case s[0] == '-':
		return place{atEnd, n}, nil
	}
	return place{atOffset, n}, nil
}

func parseTimes(s string, now time.Time) (window, error) {
	if t, err := wire.ParseTime(s, now); err == nil {
		return window{place{atTime, t}, place{kind: never}}, nil
	}
	var reversed error
	for i := range len(s) {
		if s[i] != ':' {
			continue
		}
		w := window{place{kind: atStart}, place{kind: never}}
		var err error
		if s[:i] != "" {
			if w.from.n, err = wire.ParseTime(s[:i], now); err != nil {
				continue
			}
			w.from.kind = atTime
		}
		if w.to, err = parseTimeEnd(strings.TrimPrefix(s[i+1:], "@"), w.from, now); err != nil {
			continue
		}
		if w.to.kind == atTime && w.to.n < w.from.n {
			reversed = fmt.Errorf("%q ends before it begins", "@"+s)
			continue
		}
		return w, nil
	}
	if reversed != nil {
		return window{}, reversed
	}
	return window{}, fmt.Errorf("%q is not a time or a range of times; write it like @2026-01-01T10:00:00Z or @2026-01-01:2026-01-02", s)
}

func parseTimeEnd(s string, from place, now time.Time) (place, error) {
	if s == "" {
		return place{kind: never}, nil
	}
	if s == "end" {
		return place{kind: atEnd}, nil
	}
	if after, ok := strings.CutPrefix(s, "+"); ok && from.kind == atTime {
		d, err := wire.ParseDuration(after)
		if err != nil || from.n > math.MaxInt64-d.Milliseconds() {
			return place{}, fmt.Errorf("%q is not a duration", s)
		}
		return place{atTime, from.n + d.Milliseconds()}, nil
	}
	t, err := wire.ParseTime(s, now)
	return place{atTime, t}, err
}
