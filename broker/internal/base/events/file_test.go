package events

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
)

// A process adds events on a disk that earlier processes have used.
type process struct {
	t  *testing.T
	fs *vfs.MemFS
	e  *Buffer
	f  *file
}

func newProcess(t *testing.T) *process {
	d := &process{t: t, fs: vfs.NewMemFS(1)}
	if err := d.fs.Mkdir("data"); err != nil {
		t.Fatal(err)
	}
	d.restart()
	return d
}

// restart begins a new process.
func (d *process) restart() {
	d.t.Helper()
	d.e, d.f = &Buffer{}, &file{fs: d.fs, name: "data/" + FileName}
	if err := d.f.load(d.e); err != nil {
		d.t.Fatal(err)
	}
}

func (d *process) stop() {
	d.t.Helper()
	if err := d.f.close(d.e); err != nil {
		d.t.Fatal(err)
	}
}

// note notes n events and saves them.
func (d *process) note(n int) error {
	for range n {
		d.e.Add(plain, []slog.Attr{slog.String("topic", "t")}, mem.Now{})
	}
	_, err := d.f.save(d.e)
	return err
}

// want checks what a client that has seen the event numbered since is told, as
// numbers, and in brackets how many are lost.
func (d *process) want(since uint64, want string) {
	d.t.Helper()
	var got []string
	for {
		found, lost, wake := d.e.After(since, Capacity)
		if wake != nil {
			break
		}
		if lost > 0 {
			got = append(got, fmt.Sprintf("[%d]", lost))
		}
		since = found[len(found)-1].Seq
		got = append(got, fmt.Sprintf("%d-%d", found[0].Seq, since))
		for _, v := range found {
			if !strings.HasPrefix(v.JSON, fmt.Sprintf(`{"seq":%d,`, v.Seq)) {
				d.t.Fatalf("event %d is %s", v.Seq, v.JSON)
			}
		}
	}
	if s := strings.Join(got, " "); s != want {
		d.t.Fatalf("told %q, want %q", s, want)
	}
}

// TestEventsRestart stops in order: nothing is lost and no number left out.
func TestEventsRestart(t *testing.T) {
	d := newProcess(t)
	d.note(3)
	d.stop()
	for life := range uint64(3) {
		d.restart()
		d.want(1, fmt.Sprintf("2-%d", life+3))
		d.note(1)
		d.want(2, fmt.Sprintf("3-%d", life+4))
		d.stop()
	}
}

// TestEventsKill kills the process: what it may have told and not saved counts
// as lost.
func TestEventsKill(t *testing.T) {
	d := newProcess(t)
	d.note(3)
	d.restart()
	d.want(1, "2-3")
	d.note(2)
	d.want(1, fmt.Sprintf("2-3 [%d] %d-%d", crashGap, crashGap+4, crashGap+5))
	d.want(10, fmt.Sprintf("[%d] %d-%d", crashGap-7, crashGap+4, crashGap+5))
	d.stop()
	d.restart()
	d.want(crashGap+4, fmt.Sprintf("%d-%d", crashGap+5, crashGap+5))
}

// TestEventsBound writes much more than is kept, over several lives.
func TestEventsBound(t *testing.T) {
	d := newProcess(t)
	for range 40 {
		if err := d.note(Capacity); err != nil {
			t.Fatal(err)
		}
		if e, err := d.fs.Stat(d.f.name); err != nil || e.Size > maxFileBytes || e.Size != d.f.size {
			t.Fatalf("%+v, %v; it is thought to have %d", e, err, d.f.size)
		}
	}
	d.want(0, fmt.Sprintf("[%d] %d-%d", 39*Capacity, 39*Capacity+1, 40*Capacity))
	d.stop()
	d.restart()
	d.want(39*Capacity+5, fmt.Sprintf("%d-%d", 39*Capacity+6, 40*Capacity))
}

// TestEventsTorn cuts the file everywhere: whole lines count, the next process
// goes on behind them.
func TestEventsTorn(t *testing.T) {
	d := newProcess(t)
	d.note(3)
	line := d.f.size / 3
	for n := range d.f.size {
		torn := d.fs.Clone()
		f, err := torn.Open(d.f.name, vfs.ReadWrite)
		if err != nil || f.Truncate(n) != nil {
			t.Fatal(err)
		}
		f.Close()
		next := &process{t: t, fs: torn}
		next.restart()
		next.note(1)
		whole, first := uint64(n/line), uint64(n/line)+crashGap+1
		switch {
		case whole == 0:
			next.want(0, "1-1")
		default:
			next.want(0, fmt.Sprintf("1-%d [%d] %d-%d", whole, crashGap, first, first))
		}
	}
}

// TestEventsNoise reads files that nobody wrote so.
func TestEventsNoise(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		d := newProcess(t)
		d.f.f.WriteAt([]byte(text), 0)
		d.restart()
		d.want(0, want)
	}

	f("", "")
	f("{}\n", "")
	f("null\n[]\n", "")
	f("{\"seq\":1,\"kind\":\"x\"}\n{\"seq\":1}\n", "1-1") // twice
	f("{\"seq\":2,}\n", "")
	f("{\"seq\":1,\"kind\":\"x\"}\n{\"seq\":-1}\n", "1-1")
	f(strings.Repeat("x", maxFileBytes+1), "")
}

// TestEventsFull has no room, then some: the events noted meanwhile are saved,
// as far as they are kept still, and nothing is torn.
func TestEventsFull(t *testing.T) {
	d := newProcess(t)
	d.note(3)
	f := func(kind string, err error) {
		t.Helper()
		d.fs.Fail(kind+":events", 0, err)
		if got := d.note(2); !errors.Is(got, syscall.ENOSPC) {
			t.Fatalf("saved: %v", got)
		}
		d.fs.Heal()
		if err := d.note(1); err != nil {
			t.Fatal(err)
		}
	}

	f(vfs.OpWrite, syscall.ENOSPC)
	f(vfs.OpWrite, vfs.ShortWrite{N: 10, Err: syscall.ENOSPC})
	d.want(0, "1-9")
	d.stop()
	d.restart()
	d.want(0, "1-9")
}

// TestEventsRenewFails keeps the old file when there is no room for a new one.
func TestEventsRenewFails(t *testing.T) {
	f := func(kind string) {
		t.Helper()
		d := newProcess(t)
		d.note(3)
		d.fs.Fail(kind, 1, syscall.ENOSPC)
		if err := d.f.rewrite(d.e); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("renewed: %v", err)
		}
		if err := d.note(1); err != nil {
			t.Fatal(err)
		}
		d.stop()
		d.restart()
		d.want(0, "1-4")
	}

	f(vfs.OpOpen + ":.tmp")
	f(vfs.OpWrite + ":.tmp")
	f(vfs.OpSync + ":.tmp")
	f(vfs.OpRename)
}

// TestEventsNoFile cannot make the file at the start, and does so later.
func TestEventsNoFile(t *testing.T) {
	d := newProcess(t)
	d.fs.Fail(vfs.OpOpen, 1, syscall.ENOSPC)
	d.fs.Remove(d.f.name)
	d.e, d.f = &Buffer{}, &file{fs: d.fs, name: d.f.name}
	if err := d.f.load(d.e); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	if err := d.note(2); err != nil {
		t.Fatal(err)
	}
	d.stop()
	d.restart()
	d.want(0, "1-2")
}

// TestEventsKillEarly kills a process that had noted nothing since a stop in
// order: that the stop was in order says nothing of what came after.
func TestEventsKillEarly(t *testing.T) {
	d := newProcess(t)
	d.note(3)
	d.stop()
	d.restart()
	d.restart()
	d.note(1)
	d.want(3, fmt.Sprintf("[%d] %d-%d", crashGap, crashGap+4, crashGap+4))
}
