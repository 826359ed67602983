package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/teralog/teralog/sim/inproc"
)

// A step is a reader or a writer that does something when it is used.
type step func(b []byte) (int, error)

func (s step) Read(b []byte) (int, error)  { return s(b) }
func (s step) Write(b []byte) (int, error) { return s(b) }

// interrupting is a writer to out that interrupts.
func interrupting(out io.Writer, interrupt func()) io.Writer {
	return step(func(b []byte) (int, error) {
		interrupt()
		return out.Write(b)
	})
}

// thenInterrupt is text, after which the input interrupts and stays open.
func thenInterrupt(t *testing.T, text string, interrupt func()) io.Reader {
	return io.MultiReader(strings.NewReader(text), step(func([]byte) (int, error) {
		interrupt()
		<-t.Context().Done()
		return 0, io.EOF
	}))
}

func setLastFlush(t *testing.T, d time.Duration) {
	was := lastFlush
	lastFlush = d
	t.Cleanup(func() { lastFlush = was })
}

func mustBeInterrupted(t *testing.T, err error) {
	t.Helper()
	if coded, ok := err.(*exitError); !ok || coded.Code != exitInterrupted {
		t.Fatalf("it ends with %v, not as interrupted", err)
	}
}

// TestProduceInterruptedAnywhere interrupts after every byte of an input, amid
// lines that were read at once, and while the last ones are on their way. The
// topic then has whole lines, as many as were acknowledged and as the error says.
func TestProduceInterruptedAnywhere(t *testing.T) {
	s := newShell(t)
	setLastFlush(t, time.Hour)
	topics := 0
	f := func(text string, byOutput bool) {
		t.Helper()
		topics++
		topic := fmt.Sprint("t", topics)
		s.run("topic create "+topic, "")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var acks bytes.Buffer
		in, out := thenInterrupt(t, text, cancel), io.Writer(&acks)
		if byOutput {
			in, out = strings.NewReader(text), interrupting(&acks, cancel)
		}
		err := Produce(ctx, []string{topic}, in, out, io.Discard)
		mustBeInterrupted(t, err)
		n := strings.Count(acks.String(), "\n")
		if want := fmt.Sprintf("interrupted after line %d; what follows was not sent", n); err.Error() != want {
			t.Fatalf("%d acknowledged of %.20q, and it says: %v", n, text, err)
		}
		stored := s.run("consume --until-end -o raw "+topic, "")
		if strings.Count(stored, "\n") != n || !strings.HasPrefix(text, stored) {
			t.Fatalf("%d acknowledged of %.20q, and the topic has %.20q, %d bytes", n, text, stored, len(stored))
		}
	}
	const few = "one\n\nthree\n"
	for i := range len(few) + 1 {
		f(few[:i], false)
	}
	for _, lines := range []int{1, 100, 5000} {
		f(strings.Repeat("line\n", lines), false)
		f(strings.Repeat("line\n", lines), true)
	}
}

// TestProduceInterruptedFile interrupts at the first complaint about a file that
// has more bad lines than can wait to be told of: it is not read to its end.
func TestProduceInterruptedFile(t *testing.T) {
	s := newShell(t)
	setLastFlush(t, time.Hour)
	s.run("topic create t", "")
	file := filepath.Join(t.TempDir(), "lines")
	if err := os.WriteFile(file, []byte(strings.Repeat("no key\n", 10_000)+"k:v\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	mustBeInterrupted(t, Produce(ctx, []string{"t", "-K", ":", "--file", file}, nil, io.Discard, interrupting(io.Discard, cancel)))
	s.prints("consume t --until-end", "", "")
}

// TestProduceInterruptedGivesUp interrupts a produce whose records a quota
// would hold back for hours.
func TestProduceInterruptedGivesUp(t *testing.T) {
	s := newShell(t)
	setLastFlush(t, 0)
	s.run("topic create t -c quota.bytes=1KiB", "")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	in := thenInterrupt(t, strings.Repeat(strings.Repeat("x", 1023)+"\n", 8<<10), cancel)
	err := Produce(ctx, []string{"t", "--delivery-timeout", "24h"}, in, io.Discard, io.Discard)
	mustBeInterrupted(t, err)
	if text := err.Error(); !strings.Contains(text, "were not") && !strings.Contains(text, "none of") {
		t.Fatalf("nothing is said of what was not acknowledged: %v", err)
	}
}

func TestProduceStopsIfNoBrokerDescribesTheTopic(t *testing.T) {
	cluster := inproc.Start(t, 1)
	t.Setenv("TERALOG_SERVERS", cluster.Servers()[0])
	s := shell{t}
	s.run("topic create t", "")
	stop := step(func([]byte) (int, error) { return 0, cmp.Or(cluster.Stop(), io.EOF) })
	_, notes, code := s.try("produce t --delivery-timeout 50ms", io.MultiReader(stop, strings.NewReader(strings.Repeat("line\n", 100))))
	if code == 0 || !strings.Contains(notes, "gave up at line 1; what follows was not sent") || strings.Contains(notes, "line 2") {
		t.Fatalf("exit status %d:\n%s", code, notes)
	}
}

func TestDeliveryTimeoutBoundsEveryMode(t *testing.T) {
	for flags, want := range map[string]string{
		"--delay 1h":             "what follows was not sent",
		"-p 0 --expect-offset 0": "deadline exceeded",
	} {
		cluster := inproc.Start(t, 1)
		t.Setenv("TERALOG_SERVERS", cluster.Servers()[0])
		s := shell{t}
		s.run("topic create t", "")
		stop := step(func([]byte) (int, error) { return 0, cmp.Or(cluster.Stop(), io.EOF) })
		lines := map[bool]int{true: 5000, false: 1}[strings.Contains(flags, "delay")]
		input := io.MultiReader(stop, strings.NewReader(strings.Repeat(strings.Repeat("x", 1000)+"\n", lines)))
		_, notes, code := s.try("produce t --request-timeout 1h --delivery-timeout 50ms "+flags, input)
		if code == 0 || !strings.Contains(notes, want) {
			t.Errorf("%s: exit status %d:\n%.1000s", flags, code, notes)
		}
	}
}

// TestProduceInputFails breaks an input after every byte: half a line is no record.
func TestProduceInputFails(t *testing.T) {
	s := newShell(t)
	const text = "one\n\nthree\n"
	for i := range len(text) + 1 {
		topic := fmt.Sprint("t", i)
		s.run("topic create "+topic, "")
		whole := text[:strings.LastIndex(text[:i], "\n")+1]
		_, notes, code := s.try("produce "+topic, io.MultiReader(strings.NewReader(text[:i]), iotest.ErrReader(errors.New("broken"))))
		if want := fmt.Sprintf("after line %d: broken", strings.Count(whole, "\n")); code != 1 || notes != want {
			t.Fatalf("after %q: exit %d, %q; want 1, %q", text[:i], code, notes, want)
		}
		s.prints("consume --until-end -o raw "+topic, "", whole)
	}
}

// TestConsumeInterrupted interrupts consume at the first of many records. It
// stops there, and calls that a success only if it had no end to reach.
func TestConsumeInterrupted(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	text := strings.Repeat("x\n", 10240) // one fetch, but more than a Poll returns
	s.run("produce t -q", text)
	for _, end := range []string{"", "--until-end", "-n 10240", "--from 0:end", "--from 0:10240", "--from @:2200-01-01"} {
		ctx, cancel := context.WithCancel(t.Context())
		var out bytes.Buffer
		err := Consume(ctx, split("t -o raw "+end), nil, interrupting(&out, cancel), io.Discard)
		cancel()
		if out.Len()%2 != 0 || out.Len() == len(text) {
			t.Fatalf("%q: %d bytes of %d were printed", end, out.Len(), len(text))
		}
		if end != "" {
			mustBeInterrupted(t, err)
		} else if err != nil {
			t.Fatal(err)
		}
	}
}
