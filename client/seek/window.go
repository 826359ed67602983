package seek

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/units"
)

// A Place names a point of every partition at once, before the partitions
// were asked where it lies.
type Place struct {
	Kind Kind
	N    int64 // an offset, a number of records, or milliseconds since the epoch
}

// A Kind says what the N of a Place counts.
type Kind uint8

const (
	AtStart  Kind = iota // the first record there is, N records further
	AtEnd                // behind the newest record, N records back
	AtOffset             // offset N
	AtTime               // the first record at or after time N
	Never                // only as the end of a window: go on waiting
)

// A Window is what --from asks for: records from one place up to, and not
// including, another.
type Window struct{ From, To Place }

var datePrefix = regexp.MustCompile(`^\d{4}-\d\d-\d\d`)

// ParseWindow reads the grammar of --from. A window of time may hold colons
// inside its times, so every colon is tried as the one in the middle; a text
// that is one time as a whole is never cut.
func ParseWindow(s string, now time.Time) (Window, error) {
	if t, ok := strings.CutPrefix(s, "@"); ok || s == "now" || datePrefix.MatchString(s) {
		return parseTimes(t, now)
	}
	left, right, isRange := strings.Cut(s, ":")
	w := Window{To: Place{Kind: Never}}
	var err error
	if left != "" || !isRange {
		if w.From, err = parsePlace(left, now); err != nil {
			return w, err
		}
	}
	if right != "" {
		if w.To, err = parsePlace(right, now); err != nil {
			return w, err
		}
	}
	if w.From.Kind == AtOffset && w.To.Kind == AtOffset && w.To.N < w.From.N {
		return w, fmt.Errorf("%q ends before it begins", s)
	}
	return w, nil
}

func parsePlace(s string, now time.Time) (Place, error) {
	switch strings.ToLower(s) {
	case "start", "beginning", "earliest", "oldest":
		return Place{Kind: AtStart}, nil
	case "end", "latest", "newest":
		return Place{Kind: AtEnd}, nil
	}
	digits := strings.TrimLeft(s, "+-")
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil && strings.HasPrefix(s, "-") {
		if t, err := units.ParseTime(s, now); err == nil {
			return Place{AtTime, t}, nil
		}
	}
	switch {
	case err != nil || len(s) > len(digits)+1:
		return Place{}, fmt.Errorf("%q is not a position; write it like start, end, 42, -10, 10:20, 2026-01-01 or -15m", s)
	case s[0] == '+':
		return Place{AtStart, n}, nil
	case s[0] == '-':
		return Place{AtEnd, n}, nil
	}
	return Place{AtOffset, n}, nil
}

func parseTimes(s string, now time.Time) (Window, error) {
	if t, err := units.ParseTime(s, now); err == nil {
		return Window{Place{AtTime, t}, Place{Kind: Never}}, nil
	}
	var reversed error
	for i := range len(s) {
		if s[i] != ':' {
			continue
		}
		w := Window{Place{Kind: AtStart}, Place{Kind: Never}}
		var err error
		if s[:i] != "" {
			if w.From.N, err = units.ParseTime(s[:i], now); err != nil {
				continue
			}
			w.From.Kind = AtTime
		}
		if w.To, err = parseTimeEnd(strings.TrimPrefix(s[i+1:], "@"), w.From, now); err != nil {
			continue
		}
		if w.To.Kind == AtTime && w.To.N < w.From.N {
			reversed = fmt.Errorf("%q ends before it begins", "@"+s)
			continue
		}
		return w, nil
	}
	if reversed != nil {
		return Window{}, reversed
	}
	return Window{}, fmt.Errorf("%q is not a time or a range of times; write it like @2026-01-01T10:00:00Z or @2026-01-01:2026-01-02", s)
}

func parseTimeEnd(s string, from Place, now time.Time) (Place, error) {
	if s == "" {
		return Place{Kind: Never}, nil
	}
	if s == "end" {
		return Place{Kind: AtEnd}, nil
	}
	if after, ok := strings.CutPrefix(s, "+"); ok && from.Kind == AtTime {
		d, err := units.ParseDuration(after)
		if err != nil || from.N > math.MaxInt64-d.Milliseconds() {
			return Place{}, fmt.Errorf("%q is not a duration", s)
		}
		return Place{AtTime, from.N + d.Milliseconds()}, nil
	}
	t, err := units.ParseTime(s, now)
	return Place{AtTime, t}, err
}
