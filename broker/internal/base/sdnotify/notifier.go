package sdnotify

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

// A Notifier sends state changes to systemd.
type Notifier struct {
	Send     func(state string) error
	Interval time.Duration // between watchdog pings; 0: no watchdog
	Log      *slog.Logger
}

// Open returns the notifier that the environment describes, or nil without
// NOTIFY_SOCKET. It pings twice per WATCHDOG_USEC.
func Open(lookupEnv func(string) (string, bool), pid int, logger *slog.Logger) (*Notifier, error) {
	name, _ := lookupEnv("NOTIFY_SOCKET")
	if name == "" {
		return nil, nil
	}
	if name[0] != '/' && name[0] != '@' {
		return nil, fmt.Errorf("NOTIFY_SOCKET: %q is neither an absolute path nor an abstract name like @name", name)
	}
	n := &Notifier{Log: logger, Send: func(state string) error { return sendState(name, state) }}
	if of, ok := lookupEnv("WATCHDOG_PID"); ok && of != strconv.Itoa(pid) {
		return n, nil
	}
	if text, ok := lookupEnv("WATCHDOG_USEC"); ok {
		us, err := strconv.ParseInt(text, 10, 64)
		if err != nil || us < 2000 || us > int64(time.Duration(1<<63-1)/time.Microsecond) {
			return nil, fmt.Errorf("WATCHDOG_USEC: %q is not a number of microseconds from 2000", text)
		}
		n.Interval = time.Duration(us) * time.Microsecond / 2
	}
	return n, nil
}

// sendState dials for every datagram, so that it finds a recreated socket.
func sendState(name, state string) error {
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetWriteDeadline(time.Now().Add(time.Second))
	_, err = c.Write([]byte(state))
	return err
}

func (n *Notifier) notify(state string) {
	if err := n.Send(state); err != nil {
		n.Log.Warn("cannot notify systemd", "state", state, "err", err)
	}
}

// Ready reports readiness and pings the watchdog while all loops respond. It
// wraps the listeners in place: their accept loops are watched too, and closing
// one reports the shutdown. n may be nil.
func (n *Notifier) Ready(status string, loops []*Loop, listeners ...*net.Listener) {
	if n == nil {
		return
	}
	n.notify("READY=1\nSTATUS=" + status)
	ctx, cancel := context.WithCancel(context.Background())
	stopping := sync.OnceFunc(func() {
		cancel()
		n.notify("STOPPING=1\nSTATUS=stopping")
	})
	for _, ln := range listeners {
		if *ln != nil {
			watched := &listener{Listener: *ln, onClose: stopping}
			*ln, loops = watched, append(loops, &Loop{Name: "accept", Probe: watched.Probe})
		}
	}
	if n.Interval > 0 {
		w := &watchdog{Notifier: n, loops: loops}
		go w.run(ctx)
	}
}

// A listener observes its accept loop and its first Close.
type listener struct {
	net.Listener
	onClose func()

	closing sync.Once
	waiting atomic.Bool
	calls   atomic.Int64
}

func (d *listener) Accept() (net.Conn, error) {
	d.calls.Add(1)
	d.waiting.Store(true)
	defer d.waiting.Store(false)
	return d.Listener.Accept()
}

func (d *listener) Close() error {
	d.closing.Do(d.onClose)
	return d.Listener.Close()
}

const acceptPoll = 50 * time.Millisecond

// Probe returns once a goroutine is in Accept or has entered it since the call.
func (d *listener) Probe(ctx context.Context) error {
	for calls := d.calls.Load(); !d.waiting.Load() && d.calls.Load() == calls; {
		if !task.Sleep(ctx, acceptPoll) {
			return ctx.Err()
		}
	}
	return nil
}
