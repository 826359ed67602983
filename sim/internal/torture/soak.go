package torture

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/sim/internal/racknet"
	"github.com/teralog/teralog/sim/internal/timeline"
)

const soakHelp = `Usage: teralog sim soak [flags]

Runs nine real brokers in three racks that are a round trip of 2 ms apart, with TLS,
logins, the audit trail, tiered storage on MinIO and a standby. Orders pass through
transactions, time-outs and a queue during client churn, a rolling restart, an
expansion, a decommission and a replay. Then every record is checked in both clusters.

It needs Linux with user namespaces, iproute2 and the minio program.

Flags:
  --minutes M     how long orders are placed (default 45); longer if the phases are slow
  --partitions N  of the orders' four topics together, from 10 (default 3000)
  --rate N        orders a second, each of about four records (default 100)
  --workloads W   those of sim torture to run too: none, or a list (default delays)
  --patience D    how long any one wait may take (default 20m)
  --set KEY=VALUE a setting of all brokers; may be repeated. They share one machine,
                  so failure-timeout is 5s unless it is set
  --minio P       the MinIO server (default minio)
  --html FILE     the report with charts, kept current during the run (default soak.html)
  --dir D         keep the files in D (default: temporary, kept on failure)
  -o FORMAT       table or json (default table)
`

// isolatedVariable is set for the child that does the run inside the namespaces.
const isolatedVariable = "SOAK_ISOLATED"

// A soak is one run of `teralog sim soak`.
type soak struct {
	length, patience time.Duration
	partitions       int
	minio, html      string
	settings         []string // of the brokers, as KEY=VALUE

	t                *torture // has the directory, the findings and the additional workloads
	primary, standby *soakSite
	orders           orders
	charts           timeline.Timeline
	abort            context.CancelCauseFunc

	mu     sync.Mutex
	result soakReport
}

// Soak is the command `teralog sim soak`.
func Soak(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) (err error) {
	s := &soak{t: &torture{show: bench.NewDisplay(notes, false), h: newHistory(0), seed: 1, begun: time.Now()}}
	f := flagset.NewUnlisted(soakHelp)
	minutes := f.Float64("minutes", 45, "")
	f.IntVar(&s.partitions, "partitions", 3000, "")
	f.IntVar(&s.orders.rate, "rate", 100, "")
	names := f.String("workloads", "delays", "")
	f.DurationVar(&s.patience, "patience", 20*time.Minute, "")
	f.StringVar(&s.minio, "minio", "minio", "")
	f.StringVar(&s.html, "html", "soak.html", "")
	f.Func("set", "", func(setting string) error {
		s.settings = append(s.settings, setting)
		return nil
	})
	keep := f.String("dir", "", "")
	format := f.Choice("o", "", "table", "json")
	if run, err := f.Parse(args, out); !run {
		return err
	}
	s.length = time.Duration(*minutes * float64(time.Minute))
	if err := s.checkFlags(*names); err != nil {
		return exitcode.Misuse(err)
	}
	if os.Getenv(isolatedVariable) == "" {
		return isolateSoak(ctx, args, out, notes)
	}
	if err := s.writePage(); err != nil {
		return err
	}
	if s.t.dir, err = makeRunDir(*keep, "teralog-soak-"); err != nil {
		return err
	}
	err = s.run(ctx)
	_, findings := s.t.h.finish()
	err = errors.Join(append(findings, err)...)
	return finishRunDir(s.t.dir, *keep != "", errors.Join(err, s.report(out, *format == "json", err)))
}

func (s *soak) checkFlags(workloads string) (err error) {
	switch {
	case s.length < time.Minute || s.length > 24*time.Hour:
		return errors.New("--minutes must be 1 to 1440")
	case s.partitions < 10 || s.partitions > 10_000:
		return errors.New("--partitions must be 10 to 10000")
	case s.orders.rate < 1 || s.orders.rate > 20_000:
		return errors.New("--rate must be 1 to 20000")
	case s.patience <= 0:
		return errors.New("--patience must be positive")
	}
	if s.t.extra, err = selectWorkloads(workloads); err != nil {
		return err
	}
	if s.minio, err = exec.LookPath(s.minio); err != nil {
		return fmt.Errorf("--minio: %w", err)
	}
	return nil
}

// isolateSoak runs the command again in namespaces, without the user's profiles, proxies and keys.
func isolateSoak(ctx context.Context, args []string, out, notes io.Writer) error {
	cmd := racknet.Isolated(ctx, append([]string{launch.Self(), "sim", "soak"}, args...)...)
	cmd.Env = []string{isolatedVariable + "=1", "PATH=" + os.Getenv("PATH"), "TMPDIR=" + os.TempDir(),
		"AWS_ACCESS_KEY_ID=soak", "AWS_SECRET_ACCESS_KEY=" + rand.Text()}
	cmd.Stdout, cmd.Stderr = out, notes
	cmd.SysProcAttr = launch.ChildAttr()
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // it still writes the report
	cmd.WaitDelay = time.Minute
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the run failed: %v", err)
	}
	return nil
}

func (s *soak) run(ctx context.Context) (err error) {
	ctx, s.abort = context.WithCancelCause(ctx)
	defer s.abort(nil)
	s.primary = newSoakSite(s, "primary", soakBrokers+1, 0, 1, 2)
	s.standby = newSoakSite(s, "standby", 3, 3)
	if err := racknet.Create(slices.Concat(s.primary.hosts, s.standby.hosts)); err != nil {
		return err
	}
	store, err := s.startMinIO(ctx)
	if err != nil {
		return err
	}
	defer store.Kill()
	defer s.primary.close()
	defer s.standby.close()
	defer s.t.closeWorkloads()
	var sampler sync.WaitGroup
	sampler.Go(func() { s.sampleLatency(ctx) })
	sampler.Go(func() { s.sampleResources(ctx) })
	s.abort(cmp.Or(s.runPhases(ctx), errSoakEnded))
	sampler.Wait()
	s.orders.clients.Wait()
	if err = context.Cause(ctx); err == errSoakEnded {
		err = nil
	}
	return errors.Join(err, s.primary.checkLogs(), s.standby.checkLogs())
}

var errSoakEnded = errors.New("the run has ended")

func (s *soak) runPhases(ctx context.Context) error {
	if err := s.phase(ctx, "set-up", s.setUp); err != nil {
		return err
	}
	for _, p := range []struct {
		name    string
		percent time.Duration // of the length, at which it begins unless the last one is late
		run     func(context.Context) error
	}{
		{"client churn", 10, s.churn},
		{"rolling restart", 30, s.restart},
		{"expansion", 55, s.expand},
		{"decommission", 70, s.decommission},
		{"replay", 85, s.replay},
		{"checks", 100, s.verify},
	} {
		rest := max(s.length/50, time.Until(s.orders.begun.Add(s.length*p.percent/100)))
		if !task.Sleep(ctx, rest) {
			return ctx.Err()
		}
		if err := s.phase(ctx, p.name, p.run); err != nil {
			return err
		}
	}
	return nil
}

func (s *soak) phase(ctx context.Context, name string, run func(context.Context) error) error {
	from := s.elapsed()
	s.say("%s begins", name)
	s.charts.Begin(name, from)
	if err := run(ctx); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	s.charts.Begin("", s.elapsed())
	s.note(name, "took %.0f s, from %.0f s", (s.elapsed() - from).Seconds(), from.Seconds())
	return nil
}

// await repeats check until it succeeds or the patience ends, and says what it is waiting for.
func (s *soak) await(ctx context.Context, what string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()
	var last error
	for tries := 1; ; tries++ {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if tries%20 == 0 {
			s.say("waiting for %s: %.400v", what, err)
		}
		if !task.Sleep(ctx, time.Second) {
			return fmt.Errorf("gave up waiting for %s: %w", what, last)
		}
	}
}

const (
	minioAddr   = racknet.Hub + ":9000"
	minioBucket = "soak"
)

func (s *soak) storeDir() string { return filepath.Join(s.t.dir, "data") }

func (s *soak) startMinIO(ctx context.Context) (*launch.Process, error) {
	if err := os.Mkdir(filepath.Join(s.storeDir(), minioBucket), 0o700); err != nil {
		return nil, err
	}
	cmd := exec.Command(s.minio, "server", "--address", minioAddr, s.storeDir())
	cmd.Env = []string{"HOME=" + s.t.dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off",
		"MINIO_ROOT_USER=" + os.Getenv("AWS_ACCESS_KEY_ID"), "MINIO_ROOT_PASSWORD=" + os.Getenv("AWS_SECRET_ACCESS_KEY")}
	log := filepath.Join(s.t.dir, "minio.log")
	p, err := launch.Start(log, cmd)
	if err != nil {
		return nil, err
	}
	go func() {
		<-p.Exited
		s.abort(fmt.Errorf("MinIO exited: %s", p.LastLine()))
	}()
	err = s.await(ctx, "MinIO", func(context.Context) error {
		if text, _ := os.ReadFile(log); !bytes.Contains(text, []byte("http://"+minioAddr)) {
			return fmt.Errorf("its log ends with %q", p.LastLine())
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, p.Kill())
	}
	return p, nil
}
