package topicchange

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const keyHoldUntil = "hold.until"

var wholeYears = regexp.MustCompile(`(?i)^\s*(\d+)\s*y[a-z]*`)

// HoldEnd returns the end of a hold of that duration. Whole years are calendar years, since
// seven times 365 days would end before a legal period does.
func HoldEnd(duration string, now time.Time) (time.Time, error) {
	d, err := units.ParseDuration(duration)
	if err != nil {
		return time.Time{}, err
	}
	if m := wholeYears.FindStringSubmatch(duration); m != nil {
		years, _ := strconv.Atoi(m[1]) // ParseDuration has checked it
		now = now.UTC().AddDate(years, 0, 0)
		d -= time.Duration(years) * 365 * 24 * time.Hour
	}
	return now.Add(d).Truncate(time.Second), nil
}

// ResolveHold rewrites a hold.until such as +7y or "2033-01-01 10:00" in place, as the time that
// brokers take. It leaves what it cannot read to them, and so a bare number, which may be a date.
func ResolveHold(settings []wire.Setting, now time.Time) {
	for i, s := range settings {
		if strings.TrimSpace(s.Key) != keyHoldUntil {
			continue
		}
		ms, err := units.ParseTime(s.Value, now)
		end := time.UnixMilli(ms)
		if duration, ok := strings.CutPrefix(strings.TrimSpace(s.Value), "+"); ok {
			end, err = HoldEnd(duration, now)
		}
		if err == nil && strings.ContainsAny(s.Value, "+-") {
			settings[i].Value = end.UTC().Format(time.RFC3339Nano)
		}
	}
}
