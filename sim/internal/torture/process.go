package torture

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// startLimit is how long a broker may take to be ready. It recovers a few
// megabytes, so this says that it hangs.
const startLimit = time.Minute

// A process is a broker that runs as a child of this one.
type process struct {
	cmd   *exec.Cmd
	tell  io.Writer     // takes fault commands: see ServeBroker
	addr  string        // once ready
	http  string        // likewise; empty: none
	ready chan struct{} // closed when it serves; never, if it ends before
	ended chan struct{}
	err   error // once ended
}

// launch starts this program with args as a broker whose log is appended to a
// file. If this process ends, so does the child.
func launch(log string, args ...string) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return launchAs(log, self, args...)
}

// launchAs is launch of a program that becomes a broker.
func launchAs(log, program string, args ...string) (*process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	p := &process{cmd: exec.Command(program, args...), ready: make(chan struct{}), ended: make(chan struct{})}
	p.cmd.Stderr = file
	p.cmd.SysProcAttr = endWithParent()
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if p.tell, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		line, _ := bufio.NewReader(stdout).ReadString('\n')
		if _, rest, ok := strings.Cut(line, "ready: listen "); ok {
			p.addr, rest, _ = strings.Cut(rest, ", ")
			if http, ok := strings.CutPrefix(rest, "http "); ok {
				p.http, _, _ = strings.Cut(http, ",")
			}
			close(p.ready)
		}
		io.Copy(io.Discard, stdout)
		p.err = p.cmd.Wait()
		close(p.ended)
	}()
	return p, nil
}

// pollInterval is how often a wait checks its condition.
const pollInterval = 10 * time.Millisecond

// countdown returns a channel that is closed after limit, counted in polls, so that a
// stall of this process does not count against the broker.
func countdown(limit time.Duration) (over <-chan struct{}, stop func()) {
	ended, quit := make(chan struct{}), make(chan struct{})
	go func() {
		for range limit / pollInterval {
			select {
			case <-quit:
				return
			case <-time.After(pollInterval):
			}
		}
		close(ended)
	}()
	return ended, func() { close(quit) }
}

// serving waits until the broker is ready.
func (p *process) serving(ctx context.Context) error {
	late, stop := countdown(startLimit)
	defer stop()
	select {
	case <-p.ready:
		return nil
	case <-p.ended:
		return fmt.Errorf("the broker ended before it was ready: %w", p.err)
	case <-late:
		return fmt.Errorf("the broker is not ready after %v", startLimit)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// dies waits for the process to end by itself, until limit after it was ready,
// and reports whether it did.
func (p *process) dies(limit time.Duration) bool {
	select {
	case <-p.ended:
		return true
	case <-p.ready:
	case <-time.After(startLimit):
		return false
	}
	select {
	case <-p.ended:
		return true
	case <-time.After(limit):
		return false
	}
}

// kill ends the process with SIGKILL and waits until it is gone.
func (p *process) kill() error {
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-p.ended
	if !p.killed() {
		return fmt.Errorf("the broker exited unexpectedly: %w", p.err)
	}
	return nil
}

// stop ends the process in order and returns an error if it did not exit with 0.
func (p *process) stop() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	late, stop := countdown(startLimit)
	defer stop()
	select {
	case <-p.ended:
		return p.err
	case <-late:
		return errors.Join(fmt.Errorf("the broker does not stop within %v", startLimit), p.kill())
	}
}

// killed reports whether the process, which has ended, was ended by SIGKILL.
func (p *process) killed() bool {
	s, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return ok && s.Signaled() && s.Signal() == syscall.SIGKILL
}

// makeRunDir makes the directory of a run, a temporary one of that name if dir is
// empty, and the broker's data directory in it. What an older run left is
// refused: its history is gone.
func makeRunDir(dir, name string) (string, error) {
	var err error
	if dir == "" {
		dir, err = os.MkdirTemp("", name)
	} else {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return dir, err
	}
	return dir, os.Mkdir(filepath.Join(dir, "data"), 0o755)
}

// finishRunDir removes a run's files, unless it failed or keep is set.
func finishRunDir(dir string, keep bool, err error) error {
	if err != nil {
		return fmt.Errorf("%w; the files and the broker's log are in %s", err, dir)
	}
	if keep {
		return nil
	}
	return os.RemoveAll(dir)
}
