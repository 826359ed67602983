package broker

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/base/sdnotify"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

var quiet = slog.New(slog.DiscardHandler)

// managerAt stands for a service manager: it hears at a socket.
func managerAt(t *testing.T, name string) (hear func() string) {
	t.Helper()
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return func() string {
		t.Helper()
		b := make([]byte, 4096)
		n, err := c.Read(b)
		if err != nil {
			t.Fatal(err)
		}
		return string(b[:n])
	}
}

// TestNotifySocket sends to a socket at a path and to an abstract one.
func TestNotifySocket(t *testing.T) {
	f := func(name string) {
		t.Helper()
		n, err := sdnotify.Open(func(key string) (string, bool) { return name, key == "NOTIFY_SOCKET" }, 7, quiet)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Send("READY=1"); err == nil {
			t.Fatal("sent to a socket that is not there")
		}
		n.Ready("early", nil) // which is no reason to end
		hear := managerAt(t, name)
		n.Ready("here", nil)
		n.Send("WATCHDOG=1")
		if a, b := hear(), hear(); a != "READY=1\nSTATUS=here" || b != "WATCHDOG=1" {
			t.Fatalf("%q, %q", a, b)
		}
	}
	f(filepath.Join(t.TempDir(), "n"))
	f(fmt.Sprintf("@teralog-test-%d-%d", os.Getpid(), time.Now().UnixNano()))
}

// TestServeNotify runs the command under a manager, from ready to stop.
func TestServeNotify(t *testing.T) {
	name := filepath.Join(t.TempDir(), "n")
	hear := managerAt(t, name)
	t.Setenv("NOTIFY_SOCKET", name)
	t.Setenv("WATCHDOG_USEC", "100000")
	_, stop := serving(t, t.TempDir())
	if got := hear(); !strings.HasPrefix(got, "READY=1\nSTATUS=listen 127.0.0.1:") {
		t.Fatalf("%q", got)
	}
	for range 3 {
		if got := hear(); got != "WATCHDOG=1" {
			t.Fatalf("%q", got)
		}
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	got := hear()
	for got == "WATCHDOG=1" {
		got = hear()
	}
	if got != "STOPPING=1\nSTATUS=stopping" {
		t.Fatalf("%q", got)
	}
}

// A ward is a broker in a bubble under a manager that counts its beats.
type ward struct {
	*live
	mu    sync.Mutex
	beats int
	said  []string // all else
}

// beatEvery is half of what the manager of a ward allows.
const beatEvery = 10 * time.Second

func (w *ward) hear(state string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if state == "WATCHDOG=1" {
		w.beats++
	} else {
		w.said = append(w.said, state)
	}
	return nil
}

// after returns how many beats there are in d.
func (w *ward) after(d time.Duration) int {
	w.mu.Lock()
	was := w.beats
	w.mu.Unlock()
	time.Sleep(d)
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.beats - was
}

// guarded runs f with a ward on fs, in a bubble.
func guarded(t *testing.T, dirs string, f func(w *ward, fs *vfs.MemFS, network *rpc.MemNet)) *ward {
	w := &ward{}
	synctest.Test(t, func(t *testing.T) {
		fs, network := vfs.NewMemFS(1), rpc.NewMemNet()
		n := &sdnotify.Notifier{Send: w.hear, Interval: beatEvery, Log: quiet}
		setup := single(fs, dirs, network)
		setup.BeforeRun = func(b *Broker, ln net.Listener) net.Listener { return b.notifyReady(n, ln, "here") }
		w.live = run(t, setup)
		f(w, fs, network)
	})
	return w
}

// TestWatchdogBeats counts beats of a broker in health, and none after it has
// said that it stops.
func TestWatchdogBeats(t *testing.T) {
	w := guarded(t, "data", func(w *ward, _ *vfs.MemFS, network *rpc.MemNet) {
		c := dial(w.t, network, "broker:1")
		createOn(w.t, c, "t", 4)
		c.Close()
		if n := w.after(100 * beatEvery); n < 99 || n > 101 {
			w.t.Fatalf("%d beats in the time of 100", n)
		}
		if err := w.stop(); err != nil {
			w.t.Fatal(err)
		}
		if n := w.after(10 * beatEvery); n != 0 {
			w.t.Fatalf("%d beats after the stop", n)
		}
	})
	if fmt.Sprint(w.said) != "[READY=1\nSTATUS=here STOPPING=1\nSTATUS=stopping]" {
		t.Fatalf("%q", w.said)
	}
}

// TestWatchdogStuck keeps the loop of the timers from its work: the beats stop,
// and come again with it.
func TestWatchdogStuck(t *testing.T) {
	guarded(t, "data", func(w *ward, _ *vfs.MemFS, _ *rpc.MemNet) {
		w.after(3 * beatEvery)
		free := make(chan struct{})
		w.b.work.Wheel().At(0, func() { <-free })
		w.after(2 * beatEvery) // the last beats
		if n := w.after(100 * beatEvery); n != 0 {
			w.t.Fatalf("%d beats with a loop stuck", n)
		}
		close(free)
		if n := w.after(beatEvery); n == 0 {
			w.t.Fatal("no beat after the loop turned again")
		}
		if err := w.stop(); err != nil {
			w.t.Fatal(err)
		}
	})
}

// TestWatchdogDisk has a disk hang that does not hold the metadata. Its directory
// ends, and the process does not: no beat is missed.
func TestWatchdogDisk(t *testing.T) {
	testenv.Long(t)
	guarded(t, "data,other", func(w *ward, fs *vfs.MemFS, network *rpc.MemNet) {
		c := dial(w.t, network, "broker:1")
		id := createOn(w.t, c, "t", 4)
		open := make(chan struct{})
		var hangs atomic.Int32
		fs.BeforeOp(func(op vfs.Op) error {
			if (op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir) && strings.Contains(op.Name, "other/") {
				hangs.Add(1)
				<-open
			}
			return nil
		})
		for p := range int32(4) {
			sendOn(w.t, c, batchOf(w.t, wire.BuilderOptions{Topic: id, Partition: p}, "v"))
		}
		c.Close()
		if n := w.after(2 * checkpointerTimeout); n < int(2*checkpointerTimeout/beatEvery)-1 {
			w.t.Errorf("%d beats", n)
		}
		if failed := w.b.node.Dirs().Open()[1].Failed(); failed == nil || hangs.Load() == 0 {
			w.t.Errorf("%d flushes hang; the directory: %v", hangs.Load(), failed)
		}
		if err := w.stop(); err == nil {
			w.t.Error("a stop without one of its disks is a clean one")
		}
		close(open)
	})
}
