package delay

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// The headers that a delay topic reads, and those it adds to an undeliverable record.
const (
	deliverAtHeader = "deliver-at"
	delayHeader     = "delay"
	errorHeader     = "delay-error"
	offsetHeader    = "delay-offset"
)

var errNoHeader = errors.New("no deliver-at or delay header")

// dueTime returns when a record that was appended at the given time is due, in ms. Of
// several headers the latest time counts, so that it is early by none.
func dueTime(headers []wire.Header, appended int64) (int64, error) {
	due := int64(-1)
	for _, h := range headers {
		var at int64
		var err error
		switch string(h.Key) {
		case deliverAtHeader:
			at, err = parseDeliverAt(string(h.Value), appended)
		case delayHeader:
			at, err = parseDelay(string(h.Value))
			at += appended + 1 // the clock rounds down
		default:
			continue
		}
		if err == nil && at > appended+1+wire.MaxDelay.Milliseconds() {
			err = fmt.Errorf("more than %d days ahead", wire.MaxDelay/(24*time.Hour))
		}
		if err != nil {
			return 0, fmt.Errorf("%s %.60q: %w", h.Key, h.Value, err)
		}
		due = max(due, at, 0)
	}
	if due < 0 {
		return 0, errNoHeader
	}
	return due, nil
}

func parseDeliverAt(s string, now int64) (int64, error) {
	if t, err := time.Parse(time.RFC3339, s); err == nil { // rounded up, so that it is not early
		return t.Add(time.Millisecond - 1).UnixMilli(), nil
	}
	at, err := units.ParseTime(s, time.UnixMilli(now))
	if err != nil { // it would repeat the header, which can be long
		return 0, errors.New("want Unix milliseconds or a time such as 2027-03-01T09:00:00Z")
	}
	return at, nil
}

// parseDelay returns milliseconds, which are also the unit of a bare number.
func parseDelay(s string) (int64, error) {
	s = strings.TrimSpace(s)
	if _, err := strconv.ParseFloat(s, 64); err == nil {
		s += "ms"
	}
	d, err := units.ParseDelay(s)
	if err != nil {
		return 0, errors.New("want milliseconds or a duration such as 30m")
	}
	return (min(d, 2*wire.MaxDelay) + time.Millisecond - 1).Milliseconds(), nil
}
