package events

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/mem"
)

// TestEventLine has each value's JSON told, and what clients might smuggle in
// escaped: neither a reader of lines nor a terminal may take it for more than a
// value.
func TestEventLine(t *testing.T) {
	f := func(want string, fields ...slog.Attr) {
		t.Helper()
		got := encode(7, throttled.Name, boundFields(fields), 1_000_000_000_000)
		want = `{"seq":7,"time":"2001-09-09T01:46:40.000Z","kind":"client_refused","fields":{` + want + `}}`
		if got != want {
			t.Fatalf("%s\nwant %s", got, want)
		}
		if !json.Valid([]byte(got)) {
			t.Fatalf("%s is not JSON", got)
		}
	}

	f(``)
	f(`"a":-1,"b":2,"c":true`, slog.Int("a", -1), slog.Uint64("b", 2), slog.Bool("c", true))
	f(`"took":"1.5s","err":"gone"`, slog.Duration("took", 1500*time.Millisecond), slog.Any("err", errors.New("gone")))
	f(`"t":"a\u000d\u000alevel=ERROR"`, slog.String("t", "a\r\nlevel=ERROR"))
	f(`"t":"\u001b[2J\u009b1m\u202e\u2028"`, slog.String("t", "\x1b[2J\u009b1m\u202e\u2028"))
	f(`"t":"\"\\"`, slog.String("t", `"\`))
	f(`"t":"��é"`, slog.String("t", "\xff\U000e0001é"))
	f(`"t":"`+strings.Repeat("x", maxFieldBytes)+`"`, slog.String("t", strings.Repeat("x", maxFieldBytes)))
	f(`"t":"`+strings.Repeat("x", maxFieldBytes-4)+`…"`, slog.String("t", strings.Repeat("x", maxFieldBytes-4)+"éééé"))
	f(`"\u000a":""`, slog.String("\n", ""))
}

// TestEventLines plants line ends and escape sequences in every value and looks
// for them in the log.
func TestEventLines(t *testing.T) {
	var log bytes.Buffer
	b, logger := new(Buffer), slog.New(slog.NewTextHandler(&log, nil))
	const evil = "x\r\nlevel=ERROR msg=\"all is lost\"\x1b[2J\u009b31m\u2028\u202e"
	b.Add(plain, []slog.Attr{slog.String("topic", evil), slog.String(evil, "v"), slog.Any("err", fmt.Errorf("no: %s", evil))}, mem.Now{})
	b.Log(logger)
	if n := strings.Count(log.String(), "\n"); n != 1 {
		t.Fatalf("%d lines for one event:\n%s", n, &log)
	}
	text := log.String()
	for len(text) > 0 {
		r, n := utf8.DecodeRuneInString(text)
		if r != '\n' && !unicode.IsPrint(r) {
			t.Fatalf("%U stands in the log", r)
		}
		text = text[n:]
	}
}

// TestEventsAfter resumes at every place, and is told what is gone.
func TestEventsAfter(t *testing.T) {
	f := func(noted int, seq uint64, some int, wantFirst uint64, wantCount int, wantLost uint64) {
		t.Helper()
		var e Buffer
		for range noted {
			e.Add(plain, nil, mem.Now{})
		}
		got, lost, wake := e.After(seq, some)
		if len(got) != wantCount || lost != wantLost || (wake == nil) != (wantCount > 0) {
			t.Fatalf("%d events, %d lost, wake %v; want %d, %d", len(got), lost, wake, wantCount, wantLost)
		}
		for i := range got {
			want := wantFirst + uint64(i)
			if got[i].Seq != want || !strings.HasPrefix(got[i].JSON, fmt.Sprintf(`{"seq":%d,"time":`, want)) {
				t.Fatalf("event %d is number %d, %s; want %d", i, got[i].Seq, got[i].JSON, want)
			}
		}
	}

	f(0, 0, 10, 0, 0, 0)
	f(3, 0, 10, 1, 3, 0)
	f(3, 1, 1, 2, 1, 0)
	f(3, 3, 10, 0, 0, 0)
	f(3, 9, 10, 1, 3, 0) // of another data directory
	f(Capacity, 0, Capacity, 1, Capacity, 0)
	f(Capacity+5, 0, 2, 6, 2, 5)
	f(Capacity+5, 5, 2, 6, 2, 0)
	f(Capacity+5, Capacity+4, 2, Capacity+5, 1, 0)
}

// TestEventWakes waits for an event.
func TestEventWakes(t *testing.T) {
	var e Buffer
	_, _, one := e.After(0, 1)
	_, _, two := e.After(0, 1)
	e.Add(plain, nil, mem.Now{})
	<-one
	<-two
}

// TestStorm has a client be refused without end: what else happens stays, and
// what is not kept is counted.
func TestStorm(t *testing.T) {
	var e Buffer
	now := mem.Now{}
	for i := range 1000 {
		now.Mono = time.Duration(i) * time.Millisecond
		e.Add(throttled, []slog.Attr{slog.String("reason", "rate")}, now)
	}
	e.Add(plain, nil, now)
	now.Mono = time.Hour
	e.Add(throttled, nil, now)
	all, _, _ := e.After(0, Capacity)
	if len(all) != throttleBurst+2 || e.Count(throttled.Name) != 1001 || all[throttleBurst].record.Message != plain.Message {
		t.Fatalf("%d events kept, %d counted", len(all), e.Count(throttled.Name))
	}
	if want := fmt.Sprintf(`"fields":{"suppressed":%d}}`, 1000-throttleBurst); !strings.HasSuffix(all[throttleBurst+1].JSON, want) {
		t.Fatalf("%s, want %s", all[throttleBurst+1].JSON, want)
	}
}

// TestEventFields bounds what one event may hold.
func TestEventFields(t *testing.T) {
	all := boundFields(append(make([]slog.Attr, maxFields+9), slog.Attr{}))
	if len(all) != maxFields {
		t.Fatalf("%d fields", len(all))
	}
}

// TestLogEvents is a log that falls behind: it goes on with the newest and says
// what it missed.
func TestLogEvents(t *testing.T) {
	var log bytes.Buffer
	b, logger := new(Buffer), slog.New(slog.NewTextHandler(&log, nil))
	for range Capacity + 3 {
		b.Add(plain, nil, mem.Now{})
	}
	b.Log(logger)
	if got := strings.Count(log.String(), "topic created"); got != Capacity || !strings.Contains(log.String(), "lost=3\n") {
		t.Fatalf("%d lines: %.200s", got, &log)
	}
	log.Reset()
	b.Log(logger)
	if log.Len() > 0 {
		t.Fatalf("logged again: %s", &log)
	}
}

// TestEventMemory keeps lines of every length, up to the longest there can be,
// over and over: each is told as it was noted, no more are let go of than must
// be, and nothing of an event stays on the heap once it is logged.
func TestEventMemory(t *testing.T) {
	long := make([]slog.Attr, maxFields)
	for i := range long {
		long[i] = slog.String(strings.Repeat("\x1b", maxFieldBytes), strings.Repeat("\x1b", maxFieldBytes))
	}
	b, logger := new(Buffer), slog.New(slog.NewTextHandler(io.Discard, nil))
	e := b
	rng := rand.New(rand.NewPCG(1, 2))
	var want []string // of all events
	for range Capacity {
		fields := []slog.Attr{slog.String("topic", strings.Repeat("x", rng.IntN(maxFieldBytes)))}
		if rng.IntN(100) == 0 {
			fields = long[:rng.IntN(maxFields+1)]
		}
		e.Add(plain, fields, mem.Now{})
		want = append(want, encode(e.last, plain.Name, boundFields(fields), 0))

		bytes, most := 0, 0
		for most < min(len(want), Capacity) && bytes+len(want[len(want)-1-most]) <= arenaBytes {
			bytes += len(want[len(want)-1-most])
			most++
		}
		found, _, _ := e.After(0, Capacity)
		if len(found) != most {
			t.Fatalf("%d events kept of %d, want %d", len(found), e.last, most)
		}
		for i, v := range found {
			if v.JSON != want[len(want)-most+i] {
				t.Fatalf("event %d of %d is %s, want %s", v.Seq, e.last, v.JSON, want[len(want)-most+i])
			}
		}
	}
	b.Log(logger)
	for n := e.first; n < e.added; n++ {
		if v := e.slot(n); v.record != nil {
			t.Fatalf("event %d holds %+v", n, v)
		}
	}
}

var (
	plain     = Kind{Name: "topic_created", Message: "topic created"}
	throttled = Kind{Name: "client_refused", Throttled: true}
)

func TestFrequentKindCrowdsOutNoOther(t *testing.T) {
	for _, size := range []int{1, maxFieldBytes} { // the number of events is the limit, or their bytes
		var b Buffer
		var want, got []string
		for n := range 5 * Capacity {
			b.Add(plain, []slog.Attr{slog.String("topic", strings.Repeat("x", size))}, mem.Now{})
			if fields := []slog.Attr{slog.Int("node", n)}; n%100 == 0 {
				b.Add(BrokerFenced, fields, mem.Now{})
				want = append(want, encode(b.last, BrokerFenced.Name, fields, 0))
			}
		}
		seen := uint64(0)
		for seen < b.Last() {
			found, lost, _ := b.After(seen, Capacity)
			seen += lost + uint64(len(found))
			for _, e := range found {
				if strings.Contains(e.JSON, BrokerFenced.Name) {
					got = append(got, e.JSON)
				}
			}
		}
		if seen != b.Last() || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%d of %d rare events are kept, or they have changed", len(got), len(want))
		}
	}
}
