package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/teralog/teralog/broker/internal/base/sdnotify"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

const serveHelp = `Usage: teralog serve [flags]

Runs a broker until it gets SIGTERM or SIGINT. Without any flag it keeps its
files in ./teralog-data and listens on 127.0.0.1:7400. To serve other hosts it
needs logins, which teralog cluster init sets up, or --auth none.

  teralog serve --data-dir /var/lib/teralog
  teralog serve --config /etc/teralog/teralog.conf

Each flag can also be set in the configuration file as "name = value", or in the
environment as TERALOG_NAME. Flags override the environment, which overrides
the file. teralog config check FILE prints the result.

SIGHUP reloads the TLS certificates without closing connections. From the file it
takes new data directories, and the values that teralog cluster settings lists.

Exit status: 0 after a clean shutdown, 2 for a usage error, 78 for an invalid
setting or another broker's data directory, 74 for a failed disk, otherwise 1.
`

// Serve runs a broker: the command `teralog serve`. When it is ready it prints
// one line with its addresses to out.
func Serve(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	return serveCommand(ctx, args, nil, out, notes)
}

func serveCommand(ctx context.Context, args []string, faults fault.Host, out, notes io.Writer) error {
	c, err := readServe(args, os.Environ())
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(out, serveHelp)
		printKeys(out)
		return nil
	}
	if err != nil {
		return err
	}
	level := new(slog.LevelVar)
	if err := level.UnmarshalText([]byte(c.LogLevel)); err != nil {
		return err
	}
	env, err := NewEnv(slog.New(slog.NewTextHandler(notes, &slog.HandlerOptions{Level: level})))
	if err != nil {
		return err
	}
	env.LogLevel, env.faults = level, faults
	if err := serveIn(ctx, c, env, out, func() (Config, error) { return readServe(args, os.Environ()) }); err != nil {
		return withExitCode(oneLine{err})
	}
	return nil
}

// oneLine keeps joined errors on one line, so that the last line of a broker's log has the first cause.
type oneLine struct{ error }

func (e oneLine) Error() string { return strings.ReplaceAll(e.error.Error(), "\n", "; ") }
func (e oneLine) Unwrap() error { return e.error }

// ServeIn does what the command does, in an environment that may differ from the one
// that NewEnv gives. Its error may have an ExitCode.
func ServeIn(ctx context.Context, c Config, env Env, out io.Writer) error {
	return withExitCode(serveIn(ctx, c, env, out, nil))
}

func serveIn(ctx context.Context, c Config, env Env, out io.Writer, reread func() (Config, error)) error {
	log := env.Log
	env.Stop = ctx.Done()
	manager, err := sdnotify.Open(os.LookupEnv, os.Getpid(), log)
	if err != nil {
		log.Warn("systemd notifications are disabled", "err", err)
	}
	if c.HTTPPprof {
		runtime.SetMutexProfileFraction(10)
	}
	if c.LockMemory {
		if err := mem.LockProgram(); err != nil {
			log.Warn("cannot lock the executable in memory; raise RLIMIT_MEMLOCK", "err", err)
		}
	}
	for _, w := range c.warnings() {
		log.Warn(w)
	}
	c.logSizes(log)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // from here on it does not end the process
	defer signal.Stop(hangups)
	l, err := openListeners(c)
	defer l.close()
	if err == nil && env.faults != nil {
		err = l.httpErr // teralog dev has promised this address
	}
	if err != nil {
		return err
	}
	web := console.NewServer(log)
	web.MaxFiles = descriptorLimit()
	var running atomic.Pointer[Broker]
	serveHTTP := web.Start
	if c.HTTPTLS {
		secure, err := httpsConfig(c, &running)
		if err != nil {
			return err
		}
		serveHTTP = func(ln net.Listener) (stop func()) { return web.Start(tls.NewListener(ln, secure)) }
	}
	late := new(lateHTTP)
	if l.http != nil {
		defer serveHTTP(l.http)()
	} else if l.httpErr != nil {
		defer late.retry(c.HTTP, l.httpErr, log, serveHTTP)()
	}
	b, err := New(c, env)
	if errors.Is(err, ErrRejoin) {
		b, err = New(c, env)
	}
	if err != nil {
		return err
	}
	running.Store(b)
	b.lateHTTP.Store(late)
	web.Attach(b.consoleView())
	for _, line := range b.Recovery() {
		log.Info("recovery", "did", line)
	}
	b.node.CheckFileLimit(c.MaxConnections)
	if l.tls != nil {
		b.ServeTLS(l.tls)
	}
	fmt.Fprintf(out, "teralog %s ready: %v, data %s, node %d, cluster %v, %d topics\n",
		build.Version(), l, strings.Join(c.Dirs(), ","), c.Node, b.Cluster(), len(b.Image().Topics()))
	serving, end := context.WithCancel(ctx)
	defer end()
	go b.reloadOn(serving, hangups, reread)
	return b.Run(ctx, b.notifyReady(manager, l.plain, l.String()), l.tenants...)
}

// listeners holds the sockets that Serve opens; nil: not configured.
type listeners struct {
	plain, tls, http net.Listener
	tenants          []net.Listener // in the order of the configuration
	names            []string       // of the tenants
	httpErr          error          // why http is not open, if that may pass
}

// openListeners opens those that c names. After an error some may be open.
func openListeners(c Config) (l listeners, err error) {
	for _, one := range []struct {
		ln         *net.Listener
		name, addr string
	}{{&l.plain, "listen", c.Listen}, {&l.tls, "tls-listen", c.TLSListen}, {&l.http, "http", c.HTTP}} {
		if one.addr == "" {
			continue
		}
		ln, err := net.Listen("tcp", one.addr)
		switch {
		case err == nil:
			*one.ln = ln
		case one.ln == &l.http && mayPass(err):
			l.httpErr = fmt.Errorf("%s: %w", one.name, err)
		default:
			return l, fmt.Errorf("%s: %w", one.name, err)
		}
	}
	for _, t := range c.Tenants {
		ln, err := net.Listen("tcp", t.Listen)
		if err != nil {
			return l, fmt.Errorf("tenant %s: %w", t.Name, err)
		}
		l.tenants, l.names = append(l.tenants, ln), append(l.names, t.Name)
	}
	return l, nil
}

func (l listeners) close() {
	for _, ln := range append([]net.Listener{l.plain, l.tls, l.http}, l.tenants...) {
		if ln != nil {
			ln.Close()
		}
	}
}

// String names the addresses, as scripts read them from the line of a broker that
// is ready.
func (l listeners) String() string {
	var all []string
	add := func(name string, ln net.Listener) {
		if ln != nil {
			all = append(all, name+" "+ln.Addr().String())
		}
	}
	add("listen", l.plain)
	add("tls", l.tls)
	add("http", l.http)
	for i, ln := range l.tenants {
		add("tenant "+l.names[i], ln)
	}
	return strings.Join(all, ", ")
}

// withExitCode adds an exit code to the errors that a restart would not cure: a failed disk,
// or a directory of another node or cluster.
func withExitCode(err error) error {
	if errors.Is(err, storage.ErrIdentity) {
		return exitcode.With(exitcode.Config, err)
	}
	for _, e := range []error{coord.ErrFailed, coord.ErrDamaged, storage.ErrSync} {
		if errors.Is(err, e) {
			return exitcode.With(exitcode.IO, err)
		}
	}
	return err
}

func printKeys(w io.Writer) {
	fmt.Fprintf(w, "\n  --%-16s %s\n", "config FILE", "read settings from FILE (TERALOG_CONFIG)")
	for _, k := range Keys {
		fmt.Fprintf(w, "  --%-16s %s", k.Name, k.Doc)
		if d := k.Default(); d != "" {
			fmt.Fprintf(w, " (default %s)", d)
		}
		fmt.Fprintln(w)
	}
}
