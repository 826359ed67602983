package cli

import (
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// parseSettings reads the values of -c.
func parseSettings(given list) (settings []wire.Setting, err error) {
	for _, s := range given {
		k, v, ok := strings.Cut(s, "=")
		if !ok {
			return nil, usageError("-c %q is not of the form key=value", s)
		}
		settings = append(settings, wire.Setting{Key: strings.TrimSpace(k), Value: textfile.Unquote(strings.TrimSpace(v))})
	}
	return settings, nil
}

// parseHeaders reads headers written as key=value or, without any =, key:value.
func parseHeaders(given list) (headers []wire.Header, err error) {
	for _, h := range given {
		k, v, ok := strings.Cut(h, "=")
		if !ok || strings.Contains(k, ": ") { // "Type: text; charset=utf-8", as curl takes it
			k, v, ok = strings.Cut(h, ":")
			v = strings.TrimPrefix(v, " ")
		}
		if !ok {
			return nil, usageError("header %q is not of the form key=value or key:value", h)
		}
		headers = append(headers, wire.Header{Key: []byte(k), Value: []byte(v)})
	}
	return headers, nil
}

// parseTime reads the value of a flag as milliseconds since the epoch.
func parseTime(name, s string, notes io.Writer) (int64, error) {
	s = strings.TrimPrefix(s, "@")
	ms, err := units.ParseTime(s, time.Now())
	if err != nil {
		return 0, usageError("%s: %w", name, err)
	}
	explainTime(notes, name, s, ms)
	return ms, nil
}

var zonelessTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d([Tt ][\d:.,]+)?$`)

// explainTime states how s was read if the user may have meant another time.
func explainTime(notes io.Writer, name, s string, ms int64) {
	if zonelessTime.MatchString(s) {
		fmt.Fprintf(notes, "%s %s has no time zone and is read as UTC: %s\n", name, s, formatTime(ms))
	}
	for _, layout := range []string{"2006", "200601", "20060102", "200601021504", "20060102150405"} {
		if t, err := time.Parse(layout, s); err == nil && t.Year() >= 1970 && t.Year() < 2200 {
			unit := "seconds"
			if len(s) > 10 {
				unit = "milliseconds"
			}
			fmt.Fprintf(notes, "%s %s is read as %s since 1970: %s; write a date as %s\n", name, s, unit, formatTime(ms), t.Format(time.DateOnly))
		}
	}
}

func parseClock(s string) (client.Clock, error) {
	if err := oneOf("--clock", s, "event", "append"); err != nil {
		return 0, err
	}
	if s == "append" {
		return client.AppendTime, nil
	}
	return client.EventTime, nil
}

var escapeSequence = regexp.MustCompile(`\\([tnr0\\]|x[0-9a-fA-F]{2})`)

// unescape interprets \t, \n, \r, \0, \\ and \xNN. Other backslashes stay.
func unescape(s string) string {
	return escapeSequence.ReplaceAllStringFunc(s, func(e string) string {
		text, _ := strconv.Unquote(`"` + strings.Replace(e, `\0`, `\x00`, 1) + `"`)
		return text
	})
}

// topicFlags are -r and -c, of the commands that create, restore or change topics.
type topicFlags struct {
	f        *flags
	replicas int
	settings list
}

func (f *flags) topicFlags(replicasDoc, settingDoc string) *topicFlags {
	t := &topicFlags{f: f}
	f.IntVar(&t.replicas, "r", 0, replicasDoc)
	f.Var(&t.settings, "c", settingDoc+", key=value; may be repeated")
	f.Alias("r", "replicas", "replication-factor")
	f.Alias("c", "config")
	return t
}

// parse returns 0 replicas if -r was not given.
func (t *topicFlags) parse() (replicas int16, _ []wire.Setting, _ error) {
	if t.f.IsSet("r") && (t.replicas < 1 || t.replicas > math.MaxInt16) {
		return 0, nil, usageError("-r %d: a partition has at least one replica, and at most one per broker", t.replicas)
	}
	settings, err := parseSettings(t.settings)
	topicchange.ResolveHold(settings, time.Now())
	return int16(t.replicas), settings, err
}
