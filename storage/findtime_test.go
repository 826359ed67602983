package storage

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A stamped is a record as brute force sees it.
type stamped struct {
	offset      wire.Offset
	time, clock int64
}

// firstStamped is FindTime by looking at everything.
func firstStamped(rs []stamped, c Clock, t int64, start, bound wire.Offset) (wire.Offset, int64) {
	for _, r := range rs {
		at := r.time
		if c == AppendTime {
			at = r.clock
		}
		if r.offset >= start && r.offset < bound && at >= t {
			return r.offset, at
		}
	}
	return -1, 0
}

// TestFindTimeDisorder looks up times in one partition that got them in
// disorder, with a segment boundary between any two batches, before and after a
// restart and with all indexes made anew.
func TestFindTimeDisorder(t *testing.T) {
	times := []int64{100, 300, 200, 50, 400, 350}
	check := func(how string, l *Log) {
		t.Helper()
		f := func(at int64, want wire.Offset, wantTime int64) {
			t.Helper()
			got, time, err := l.View().FindTime(EventTime, at, l.View().End(), nil)
			if err != nil || got != want || time != wantTime {
				t.Fatalf("%s: FindTime(%d) = %d, %d, %v; want %d, %d", how, at, got, time, err, want, wantTime)
			}
		}
		f(250, 1, 300)
		f(350, 4, 400)
		f(60, 0, 100)
		f(401, -1, 0)
		f(0, 0, 100)
		f(math.MinInt64, 0, 100)
		f(math.MaxInt64, -1, 0)
		if at, time, err := l.View().FindGreatest(l.View().End(), nil); at != 4 || time != 400 || err != nil {
			t.Fatalf("%s: greatest %d, %d, %v", how, at, time, err)
		}
	}
	for boundary := range len(times) {
		fs := vfs.NewMemFS(1)
		l := newTestLog(t, fs, Options{IndexInterval: 1})
		for i, at := range times {
			if i == boundary && i > 0 {
				if err := l.roll(); err != nil {
					t.Fatal(err)
				}
			}
			mustAppend(t, l, int64(i), maker{times: []int64{at}, mark: i}.batch(t))
		}
		check(fmt.Sprintf("boundary %d, written", boundary), l)
		end := closeLog(t, l)
		check(fmt.Sprintf("boundary %d, restarted", boundary), reopenClean(t, fs, Options{IndexInterval: 1}, end))
		es, _ := fs.ReadDir(logDir)
		for _, e := range es {
			for _, x := range index.Kinds {
				if _, ok := parseName(e, x.Suffix()); ok {
					fs.Remove(logDir + "/" + e.Name)
				}
			}
		}
		again := reopenClean(t, fs, Options{IndexInterval: 1}, end)
		if len(again.Recovery().Rebuilt) == 0 {
			t.Fatalf("boundary %d: nothing was rebuilt", boundary)
		}
		check(fmt.Sprintf("boundary %d, rebuilt", boundary), again)
	}
}

// TestFindTimeRandom compares FindTime and FindGreatest with a look at every
// record, over logs of random times, sizes, rolls, trims and restarts.
func TestFindTimeRandom(t *testing.T) {
	testenv.Sequential(t)
	for seed := range testenv.Cases(uint64(60)) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		o := Options{SegmentBytes: 300 + rnd.Int64N(3000), IndexInterval: 1 + rnd.IntN(600), AppendTime: seed%7 == 6}
		fs := vfs.NewMemFS(seed)
		l := newTestLog(t, fs, o)
		var rs []stamped
		now := int64(1000)
		for i := range 10 + rnd.IntN(60) {
			m := maker{mark: i, value: rnd.IntN(80), codec: []wire.Codec{wire.None, wire.Zstd}[rnd.IntN(2)]}
			now += rnd.Int64N(40)
			for range 1 + rnd.IntN(4) {
				m.times = append(m.times, rnd.Int64N(2000))
			}
			a := mustAppend(t, l, now, m.batch(t))
			for j, at := range m.times {
				if o.AppendTime {
					at = a.Time
				}
				rs = append(rs, stamped{a.First + wire.Offset(j), at, a.Time})
			}
		}
		if rnd.IntN(2) == 0 {
			if err := l.Trim(below(rnd, l.View().End())); err != nil {
				t.Fatal(err)
			}
		}
		check := func(how string, v *View) {
			t.Helper()
			for range 40 {
				c, at := Clock(rnd.IntN(2)), rnd.Int64N(2200)
				bound := v.Start() + below(rnd, v.End()-v.Start()+1)
				got, time, err := v.FindTime(c, at, bound, nil)
				want, wantTime := firstStamped(rs, c, at, v.Start(), bound)
				if err != nil || got != want || got >= 0 && time != wantTime {
					t.Fatalf("seed %d, %s: FindTime(%d, %d, bound %d) = %d, %d, %v; want %d, %d", seed, how, c, at, bound, got, time, err, want, wantTime)
				}
				greatest := int64(math.MinInt64)
				for _, r := range rs {
					if r.offset >= v.Start() && r.offset < bound {
						greatest = max(greatest, r.time)
					}
				}
				want, _ = firstStamped(rs, EventTime, greatest, v.Start(), bound)
				if got, _, err := v.FindGreatest(bound, nil); err != nil || got != want {
					t.Fatalf("seed %d, %s: FindGreatest(%d) = %d, %v; want %d", seed, how, bound, got, err, want)
				}
			}
		}
		check("written", l.View())
		p := mustPoint(t, l)
		check("crashed", reopen(t, fs.Crash(vfs.CrashNone), o, &p).View())
		check("restarted", reopenClean(t, fs, o, closeLog(t, l)).View())
	}
}

// TestFindTimeLies puts into .timeindex what must not be believed.
func TestFindTimeLies(t *testing.T) {
	o := Options{SegmentBytes: 2000, IndexInterval: 200}
	fs := vfs.NewMemFS(1)
	l := newTestLog(t, fs, o)
	var rs []stamped
	for i := range 40 {
		at := int64(i*37%40) * 10
		if i == 3 {
			at = 253_402_300_799_000 // the last second of the year 9999
		}
		a := mustAppend(t, l, int64(i), maker{times: []int64{at}, value: 60, mark: i}.batch(t))
		rs = append(rs, stamped{a.First, at, a.Time})
	}
	end := closeLog(t, l)
	f := func(how string, spoil func(name string, b []byte) []byte) {
		t.Helper()
		disk := fs.Clone()
		es, _ := disk.ReadDir(logDir)
		for _, e := range es {
			if _, ok := parseName(e, timeSuffix); ok {
				name := logDir + "/" + e.Name
				if b := spoil(name, fileBytes(t, disk, name)); b == nil {
					disk.Remove(name)
				} else {
					putFile(t, disk, name, b)
				}
			}
		}
		l := reopenClean(t, disk, o, end)
		for at := int64(0); at <= 410; at += 5 {
			got, _, err := l.View().FindTime(EventTime, at, l.View().End(), nil)
			if want, _ := firstStamped(rs, EventTime, at, 0, 40); got != want || err != nil {
				t.Fatalf("%s: FindTime(%d) = %d, %v; want %d", how, at, got, err, want)
			}
		}
	}
	f("as it is", func(_ string, b []byte) []byte { return b })
	f("missing", func(string, []byte) []byte { return nil })
	f("empty", func(string, []byte) []byte { return []byte{} })
	f("seven bytes", func(_ string, b []byte) []byte { return b[:7] })
	f("ones", func(_ string, b []byte) []byte {
		for i := range b {
			b[i] = 0xff
		}
		return b
	})
	f("every entry greatest", func(_ string, b []byte) []byte {
		for i := 0; i+index.TimeEntrySize+index.TrailerSize <= len(b); i += index.TimeEntrySize {
			copy(b[i:], "\xff\xff\xff\xff\xff\xff\xff\x7f")
		}
		return b
	})
	f("every entry least", func(_ string, b []byte) []byte {
		for i := 0; i+index.TimeEntrySize+index.TrailerSize <= len(b); i += index.TimeEntrySize {
			copy(b[i:], "\x00\x00\x00\x00\x00\x00\x00\x80")
		}
		return b
	})
	f("one entry more", func(_ string, b []byte) []byte { return append(b[:index.TimeEntrySize:index.TimeEntrySize], b...) })
}

// No repair covers trimmed records, so their damage would block lookups for good.
func TestFindTimeIgnoresTrimmedDamage(t *testing.T) {
	for damaged := range wire.Offset(6) {
		disk := vfs.NewMemFS(1)
		l := newTestLog(t, disk, Options{})
		if err := l.SetEpoch(0); err != nil {
			t.Fatal(err)
		}
		for i := range 9 {
			mustAppend(t, l, 1, together(t, 1, i, 100)...)
		}
		r, err := l.View().Find(damaged, 9, 1)
		if err := errors.Join(err, disk.FlipBit(logName(0), r.Off+20, 0), l.Trim(4)); err != nil {
			t.Fatal(err)
		}
		r.Done()
		for range 2 { // the second time, the damage is known
			if at, _, err := l.View().FindTime(EventTime, 0, 9, nil); damaged < 4 && at != 4 || errors.Is(err, wire.CodeCorrupt) != (damaged == 4) {
				t.Errorf("damage at %d: first record at %d, %v", damaged, at, err)
			}
			if at, _, err := l.View().FindGreatest(9, nil); damaged < 4 && at < 4 || errors.Is(err, wire.CodeCorrupt) != (damaged >= 4) {
				t.Errorf("damage at %d: greatest time at %d, %v", damaged, at, err)
			}
		}
	}
}

// A search gives the answer that it gave before a file was lost, or an error. It needs the error only if that file may have had the answer.
func TestFindTimeReportsAMissingSegment(t *testing.T) {
	events := []int64{30, 10, 50, 20, 40} // each in a segment of its own
	for lost := range wire.Offset(len(events) - 1) {
		m := vfs.NewMemFS(1)
		l := newTestLog(t, m, Options{SegmentBytes: 4096})
		noError(t, l.SetEpoch(0))
		for i, at := range events {
			mustAppend(t, l, int64(10*i+10), maker{mark: i, value: 3000, times: []int64{at}}.batch(t))
		}
		p, whole := mustPoint(t, l), l.View()
		damaged := m.Clone()
		noError(t, damaged.Remove(logName(lost)))
		v := reopen(t, damaged, l.o, &p).View()
		for _, clock := range []Clock{EventTime, AppendTime} {
			for bound := range whole.End() + 1 {
				if at, _, err := v.FindGreatest(bound, nil); errors.Is(err, wire.CodeCorrupt) != (lost < bound) {
					t.Errorf("without offset %d, the greatest time below %d is at %d, %v", lost, bound, at, err)
				}
				for at := int64(5); at < 60; at += 5 {
					want, _, err := whole.FindTime(clock, at, bound, nil)
					noError(t, err)
					reached := want
					if want < 0 {
						reached = bound
					}
					mayHaveHadIt := lost < bound && lost <= reached && (clock == EventTime || reached <= lost+1)
					got, _, err := v.FindTime(clock, at, bound, nil)
					if errors.Is(err, wire.CodeCorrupt) != mayHaveHadIt || !mayHaveHadIt && (got != want || err != nil) {
						t.Errorf("without offset %d, clock %d, time %d, bound %d: %d, %v; with it: %d", lost, clock, at, bound, got, err, want)
					}
				}
			}
		}
	}
}

// Compaction can remove a segment's first records. Its first batch then says nothing about the lost file before it.
func TestFindTimeReportsAMissingSegmentBeforeACompactedOne(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{SegmentBytes: 4096})
	noError(t, l.SetEpoch(0))
	large := strings.Repeat("v", 3000)
	for i, r := range []string{"a=" + large, "b=" + large, "c=old", "d=" + large, "c=" + large} {
		if i == 1 || i == 2 {
			noError(t, l.Roll())
		}
		mustAppend(t, l, int64(10*i+10), keyedBatch(t, wire.BuilderOptions{}, r))
	}
	compactAll(t, l, CompactOptions{}, 100)
	p := mustPoint(t, l)
	if at, _, err := l.View().FindTime(AppendTime, 20, l.View().End(), nil); at != 1 || err != nil {
		t.Fatalf("the whole log answers %d, %v", at, err)
	}
	noError(t, m.Remove(logName(1)))
	v := reopen(t, m, l.o, &p).View()
	if at, _, err := v.FindTime(AppendTime, 20, v.End(), nil); !errors.Is(err, wire.CodeCorrupt) {
		t.Errorf("the answer was the lost offset 1, and is now %d, %v", at, err)
	}
}
