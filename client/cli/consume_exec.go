package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/internal/text/units"
)

const (
	commandGrace = 5 * time.Second // between asking a command to end and killing it
	stderrTail   = 512             // bytes of a failed command's stderr that go into the reason
)

var errLimitReached = errors.New("the record limit is reached")

// execFlags are the flags of consume --exec.
type execFlags struct {
	f             *flags
	command       string
	options       client.HandlerOptions
	mode          *string
	permanentExit int
}

func newExecFlags(f *flags) *execFlags {
	e := &execFlags{f: f}
	f.StringVar(&e.command, "exec", "", "run this shell command for each record, with the value on stdin and the rest in TERALOG_RECORD_*; a non-zero exit is a failure")
	f.Func("retries", "waits before each retry, such as 1s,10s,1m; end with 'forever' to repeat the last (default: no retries)", e.parseRetries)
	e.mode = f.Choice("retry-mode", "what waits for a retry: the partition, only the record's key, or nothing", "in-place", "ordered", "delayed")
	f.IntVar(&e.options.Workers, "workers", 1, "commands that run at once; records with the same key stay in order")
	f.DurationVar(&e.options.Timeout, "exec-timeout", 0, "end a command after this time, as a failure")
	f.IntVar(&e.permanentExit, "permanent-exit", 0, "exit status that makes a dead letter without retries")
	return e
}

func (e *execFlags) parseRetries(s string) error {
	policy := &e.options.Retry
	if *policy = (client.RetryPolicy{}); s == "" || s == "0" || s == "none" {
		return nil
	}
	parts := strings.Split(s, ",")
	for i, part := range parts {
		if part = strings.TrimSpace(part); part == "forever" && i > 0 && i == len(parts)-1 {
			policy.Forever = true
			break
		}
		delay, err := units.ParseDuration(part)
		if err != nil {
			return fmt.Errorf("%q is not a wait; list one per retry, such as 1s,10s,1m", part)
		}
		policy.Delays = append(policy.Delays, delay)
	}
	return nil
}

func (e *execFlags) check() error {
	switch {
	case !e.f.IsSet("exec"):
		return e.f.forbid("needs --exec", "retries", "retry-mode", "workers", "exec-timeout", "permanent-exit")
	case strings.TrimSpace(e.command) == "":
		return usageError("--exec is empty, which would commit every record unprocessed")
	case e.options.Workers < 1 || e.options.Timeout < 0:
		return usageError("--workers must be at least 1, and --exec-timeout cannot be negative")
	case e.options.Workers > 1 && e.f.IsSet("n"):
		return usageError("-n cannot be used with several workers")
	}
	return e.f.forbid("cannot be used with --exec", "temporary", "f", "columns", "skip-corrupt")
}

func (e *execFlags) handle(parent context.Context, c *client.Client, group client.GroupOptions, p *printer) error {
	if err := checkCommand(parent, e.command); err != nil { // before it takes records from other members
		return cannotStart(err)
	}
	ctx, stop := context.WithCancelCause(parent)
	defer stop(nil)
	var finished, dead, failures atomic.Int64
	finish := func() {
		if finished.Add(1) == p.limit {
			stop(errLimitReached)
		}
	}
	o := e.options
	o.GroupOptions = group
	o.Retry.Mode = map[string]client.RetryMode{"ordered": client.RetryOrdered, "delayed": client.RetryDelayed}[*e.mode]
	o.OnFailure = func(f client.Failure) {
		failures.Add(1)
		next := fmt.Sprint("retry in ", f.RetryAfter)
		if f.DeadLetter {
			next = "it becomes a dead letter"
			dead.Add(1)
			finish()
		}
		fmt.Fprintf(e.f.notes, "%s/%d@%d: attempt %d failed (%s); %s\n", f.Topic, f.Partition, f.Offset, f.Attempt, printable(f.Err.Error()), next)
	}
	out := e.f.out
	if _, isFile := out.(*os.File); !isFile {
		out = &lockedWriter{w: out}
	}
	var selecting sync.Mutex
	err := c.Handle(ctx, o, func(ctx context.Context, d client.Delivery) error {
		selecting.Lock()
		p.selector.Reset(recordOf(d))
		selected, err := p.selector.Matches(&p.selector.Reader)
		selecting.Unlock()
		switch {
		case errors.Is(err, schemaregistry.ErrUnavailable): // not the record's fault
			stop(registryError(err))
			return err
		case err != nil:
			return client.Permanent(fmt.Errorf("the filter cannot be evaluated: %w", err))
		case !selected:
			return nil
		}
		started, err := e.run(ctx, d, out)
		if err == nil {
			finish()
		} else if !started && ctx.Err() == nil { // not the record's fault
			stop(cannotStart(err))
		}
		return err
	})
	failure := execFailure(finished.Load(), dead.Load(), failures.Load())
	endless := group.Range.To == client.Position{} && p.limit == 0
	if err == nil || err == errLimitReached || endless && isInterrupt(parent, err) {
		return failure
	}
	if failure != nil {
		fmt.Fprintln(e.f.notes, failure)
	}
	return err
}

// execFailure returns the error of a run that has ended normally, or nil. finished includes the
// dead letters, and failures counts attempts.
func execFailure(finished, dead, failures int64) error {
	switch {
	case dead > 0:
		return &exitError{Code: exitPartly, Err: fmt.Errorf("%d of %d records failed; dead letters: %[1]d; `teralog dlq peek` shows them", dead, finished)}
	case failures > 0 && finished == 0:
		return &exitError{Code: exitPartly, Err: fmt.Errorf("no record succeeded in %d attempts; the group will try them again", failures)}
	}
	return nil
}

// cannotStart keeps the shell's exit status from becoming ours, where it would mean something else.
func cannotStart(err error) error { return fmt.Errorf("cannot start the command: %v", err) }

func (e *execFlags) run(ctx context.Context, d client.Delivery, out io.Writer) (started bool, err error) {
	var tail tailBuffer
	cmd := shellCommand(ctx, e.command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(d.Value), out, io.MultiWriter(&tail, e.f.notes)
	cmd.Env, cmd.WaitDelay = append(slices.DeleteFunc(os.Environ(), isRecordVariable), recordEnv(d)...), commandGrace
	if err := cmd.Start(); err != nil {
		return false, err
	}
	started = true
	switch err = cmd.Wait(); {
	case err == nil || errors.Is(err, exec.ErrWaitDelay): // it succeeded and left a background process
		return true, nil
	case ctx.Err() == context.DeadlineExceeded:
		err = fmt.Errorf("timed out after %v", e.options.Timeout)
	case e.permanentExit != 0 && cmd.ProcessState.ExitCode() == e.permanentExit:
		err = client.Permanent(err)
	case meansNotStarted(cmd.ProcessState.ExitCode()):
		started = false
	}
	if text := bytes.TrimSpace(tail); len(text) > 0 {
		err = fmt.Errorf("%w: %s", err, text)
	}
	return started, err
}

// A tailBuffer keeps the last stderrTail bytes written to it.
type tailBuffer []byte

func (t *tailBuffer) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(len(*t)-stderrTail, 0):]
	return len(b), nil
}
