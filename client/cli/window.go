package cli

import (
	"io"
	"strings"
	"time"

	"github.com/teralog/teralog/client/seek"
	"github.com/teralog/teralog/internal/text/units"
)

const windowHelp = `  start, end       the oldest record; only new records (also beginning, earliest, latest)
  N, +N, -N        offset N; N records after the start; the newest N
  N1:N2, :N, :end  a range of offsets, without its end
  @TIME, -15m      the first record at or after a time; a date needs no @
  @TIME1:TIME2     a range of times, without its end; TIME2 may be +15m
TIME is RFC 3339, 2026-01-01, '2026-01-01 10:00:00' (UTC), Unix seconds or ms, now or -15m`

// explainWindow states how the times of the window's text s were read, where the user
// may have meant others.
func explainWindow(notes io.Writer, w seek.Window, name, s string) {
	s = strings.TrimPrefix(s, "@")
	explain := func(text string, p seek.Place) bool {
		ms, err := units.ParseTime(text, time.Now())
		ok := err == nil && p == seek.Place{Kind: seek.AtTime, N: ms}
		if ok {
			explainTime(notes, name, text, ms)
		}
		return ok
	}
	for i := len(s); i > 0; i-- {
		if (i == len(s) || s[i] == ':') && explain(s[:i], w.From) {
			break
		}
	}
	for i := range len(s) {
		if s[i] == ':' && explain(strings.TrimPrefix(s[i+1:], "@"), w.To) {
			break
		}
	}
}
