package loadgen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const idleHelp = `Usage: teralog bench idle [flags]

Opens idle connections and reports the growth of the broker's resident memory per
connection. Kernel memory for the sockets is not included.

  teralog bench idle --connections 15k
`

// idleSpare is how many descriptors are left for everything else.
const idleSpare = 100

// RunIdle is the command `teralog bench idle`.
func RunIdle(ctx context.Context, args []string, start Start, _ io.Reader, out, notes io.Writer) error {
	l := NewLoad("idle")
	f := cmdline.NewFlags(idleHelp)
	limit, err := host.MaxOpenFiles()
	if err != nil {
		return err
	}
	most := limit - idleSpare
	conns := min(10_000, most)
	l.BrokerFlags(f)
	l.outputFlags(f)
	f.Var(flagset.Var(&conns, cmdline.ParseCount, cmdline.FormatCount), "connections", "connections to open")
	l.Duration = 5 * time.Second
	f.Var(flagset.Duration(&l.Duration), "duration", "how long they stay open")
	l.refine = func() error {
		if conns < 1 || conns > most {
			return cmdline.Usage(fmt.Errorf("--connections %d: with a limit of %d descriptors it must be 1 to %d (ulimit -n)", conns, limit, most))
		}
		if l.server != "" && l.pid == 0 {
			return cmdline.Usage(errors.New("--server without --broker-pid: the broker's memory cannot be measured"))
		}
		l.conns = int(conns)
		l.Serve = []string{"--max-connections", strconv.FormatInt(conns+idleSpare, 10)}
		return nil
	}
	return l.execute(ctx, f, args, start, out, notes, measureIdle)
}

func (i *Idle) text(line func(name, format string, args ...any)) {
	line("connections", "%s, opened at %s a second", Thousands(int64(i.Connections)), Thousands(int64(i.OpenedInSecond)))
	line("broker", "%.0f bytes resident each: %.1f MB before, %.1f MB with all of them", i.BytesEach, float64(i.BytesBefore)/1e6, float64(i.BytesAfter)/1e6)
}

// measureIdle opens the connections, lets them stay, and looks at the broker.
func measureIdle(ctx context.Context, t *Target, l *Load, d *Display) (*Result, error) {
	r := l.result(t)
	_, before, err := ResidentBytes(t.PID)
	if err != nil {
		return nil, err
	}
	m := newMeter()
	s := span{records: int64(l.conns)}
	from := t.cpu()
	stop := t.watch(d, "opening ", m, s)
	conns, err := dialAll(ctx, t, l.conns, m)
	opened := t.cpu()
	r.Intervals = stop()
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	if err != nil {
		return nil, err
	}
	d.Say("holding %d connections open for %v", len(conns), l.Duration)
	task.Sleep(ctx, l.Duration)
	_, after, err := ResidentBytes(t.PID)
	if err != nil {
		return nil, err
	}
	r.Interrupted = ctx.Err() != nil
	r.Latency = latencyOf(m.end())
	r.account(from, t.cpu())
	r.Idle = &Idle{Connections: len(conns), BytesEach: float64(after-before) / float64(len(conns)), BytesBefore: before, BytesAfter: after,
		OpenedInSecond: float64(len(conns)) / opened.at.Sub(from.at).Seconds()}
	for _, c := range conns {
		if c.Err() != nil {
			return r, fmt.Errorf("a connection did not stay open: %w", c.Err())
		}
	}
	return r, nil
}

// portsEach is how many connections come from one address of our own: fewer
// than the kernel has ports for.
const portsEach = 20_000

// dialAll opens n connections, a few at a time.
func dialAll(ctx context.Context, t *Target, n int, m *meter) ([]*rpc.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	conns := make([]*rpc.Conn, n)
	var next atomic.Int64
	var running sync.WaitGroup
	for range 8 {
		running.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				began := time.Now()
				c, err := rpc.Dial(ctx, dialerFor(t.Addr, i), t.Addr, rpc.DialOptions{Client: "teralog-bench", Software: build.Version(), TLS: t.tls})
				if err != nil {
					cancel(fmt.Errorf("connection %d: %w", i+1, err))
					return
				}
				conns[i] = c
				m.observe(time.Since(began))
				m.add(1, 0)
			}
		})
	}
	running.Wait()
	open := conns[:0]
	for _, c := range conns {
		if c != nil {
			open = append(open, c)
		}
	}
	return open, context.Cause(ctx)
}

// dialerFor returns what opens connection i. To a broker on this machine they
// come from several addresses, since there are not ports enough on one.
func dialerFor(addr string, i int) wire.Dialer {
	d := &net.Dialer{Timeout: 10 * time.Second}
	name, _, _ := net.SplitHostPort(addr)
	if ip := net.ParseIP(name).To4(); ip.IsLoopback() && i >= portsEach {
		d.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+i/portsEach))}
	}
	return d
}
