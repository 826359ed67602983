package sdnotify

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire/rpc"
)

// TestNotifyEnv reads what a manager leaves in the environment.
func TestNotifyEnv(t *testing.T) {
	f := func(Interval time.Duration, want string, env ...string) {
		t.Helper()
		n, err := Open(func(key string) (string, bool) {
			for _, v := range env {
				if value, ok := strings.CutPrefix(v, key+"="); ok {
					return value, true
				}
			}
			return "", false
		}, 7, nil)
		switch {
		case want == "nobody" && n == nil && err == nil:
		case want == "" && n != nil && err == nil && n.Interval == Interval:
		case want != "" && err != nil && strings.Contains(err.Error(), want):
		default:
			t.Fatalf("%q: %+v, %v", env, n, err)
		}
	}
	f(0, "nobody")
	f(0, "nobody", "WATCHDOG_USEC=1000000")
	f(0, "nobody", "NOTIFY_SOCKET=")
	f(0, "", "NOTIFY_SOCKET=/run/n")
	f(0, "NOTIFY_SOCKET", "NOTIFY_SOCKET=run/n")
	f(0, "NOTIFY_SOCKET", "NOTIFY_SOCKET=vsock:2:1")
	f(500*time.Millisecond, "", "NOTIFY_SOCKET=@n", "WATCHDOG_USEC=1000000")
	f(500*time.Millisecond, "", "NOTIFY_SOCKET=@n", "WATCHDOG_USEC=1000000", "WATCHDOG_PID=7")
	f(0, "", "NOTIFY_SOCKET=@n", "WATCHDOG_USEC=1000000", "WATCHDOG_PID=8")
	f(0, "WATCHDOG_USEC", "NOTIFY_SOCKET=@n", "WATCHDOG_USEC=1s")
	f(0, "WATCHDOG_USEC", "NOTIFY_SOCKET=@n", "WATCHDOG_USEC=0")
	f(0, "WATCHDOG_USEC", "NOTIFY_SOCKET=@n", "WATCHDOG_USEC=9223372036854775807")
}

// TestWatchdogPatience checks who is called stuck, and when.
func TestWatchdogPatience(t *testing.T) {
	w := &watchdog{Notifier: new(Notifier), loops: []*Loop{{Name: "a", Timeout: 10}, {Name: "b", Timeout: 100}}}
	f := func(a, b int64, now time.Duration, want string) {
		t.Helper()
		w.loops[0].lastSeen.Store(a)
		w.loops[1].lastSeen.Store(b)
		if got := strings.Join(w.stuck(now), " "); got != want {
			t.Fatalf("at %d stuck are %q, want %q", now, got, want)
		}
	}
	f(0, 0, 10, "")
	f(0, 0, 11, "a")
	f(5, 0, 15, "")
	f(0, 0, 100, "a")
	f(0, 0, 101, "a b")
	f(200, 0, 101, "b")
}

// TestDoor asks whether somebody accepts.
func TestListenerProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln, err := rpc.NewMemNet().Listen("broker:1")
		if err != nil {
			t.Fatal(err)
		}
		closes := 0
		d := &listener{Listener: ln, onClose: func() { closes++ }}
		within := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return d.Probe(ctx)
		}
		if err := within(); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("nobody is there: %v", err)
		}
		go func() {
			time.Sleep(30 * time.Second)
			d.Accept()
		}()
		if err := within(); err != nil {
			t.Fatalf("somebody came: %v", err)
		}
		if err := within(); err != nil {
			t.Fatalf("somebody waits: %v", err)
		}
		d.Close()
		d.Close()
		synctest.Wait()
		if err := within(); !errors.Is(err, context.DeadlineExceeded) || closes != 1 {
			t.Fatalf("after %d closes: %v", closes, err)
		}
	})
}
