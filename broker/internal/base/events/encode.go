package events

import (
	"log/slog"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	maxFields     = 12
	maxFieldBytes = 512
)

// boundFields copies fields, limiting their number and length.
func boundFields(fields []slog.Attr) []slog.Attr {
	fields = fields[:min(len(fields), maxFields)]
	all := make([]slog.Attr, 0, len(fields)+1)
	for _, f := range fields {
		f.Value = f.Value.Resolve()
		switch f.Value.Kind() {
		case slog.KindInt64, slog.KindUint64, slog.KindBool, slog.KindDuration:
		default:
			f.Value = slog.StringValue(shorten(f.Value.String()))
		}
		all = append(all, slog.Attr{Key: shorten(f.Key), Value: f.Value})
	}
	return all
}

func shorten(s string) string {
	if len(s) <= maxFieldBytes {
		return s
	}
	n := maxFieldBytes - len("…")
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
}

// encode returns an event as one line of JSON.
func encode(seq uint64, kind string, fields []slog.Attr, wall int64) string {
	to := strconv.AppendUint([]byte(`{"seq":`), seq, 10)
	to = append(to, `,"time":"`...)
	to = time.UnixMilli(wall).UTC().AppendFormat(to, "2006-01-02T15:04:05.000Z")
	to = append(to, `","kind":"`...)
	to = append(to, kind...)
	to = append(to, `","fields":{`...)
	for i, f := range fields {
		if i > 0 {
			to = append(to, ',')
		}
		to = append(appendString(to, f.Key), ':')
		switch f.Value.Kind() {
		case slog.KindInt64:
			to = strconv.AppendInt(to, f.Value.Int64(), 10)
		case slog.KindUint64:
			to = strconv.AppendUint(to, f.Value.Uint64(), 10)
		case slog.KindBool:
			to = strconv.AppendBool(to, f.Value.Bool())
		default:
			to = appendString(to, f.Value.String())
		}
	}
	return string(append(to, "}}"...))
}

// appendString appends s as a JSON string. It also escapes the characters that a
// terminal might interpret.
func appendString(to []byte, s string) []byte {
	const hex = "0123456789abcdef"
	to = append(to, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			to = append(to, '\\', byte(r))
		case unicode.IsPrint(r):
			to = utf8.AppendRune(to, r)
		case r > 0xffff:
			to = utf8.AppendRune(to, utf8.RuneError)
		default:
			to = append(to, '\\', 'u', hex[r>>12&15], hex[r>>8&15], hex[r>>4&15], hex[r&15])
		}
	}
	return append(to, '"')
}
