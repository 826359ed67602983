package torture

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/teralog/teralog/internal/testkit/launch"
)

// startLimit is how long a broker may take to be ready. It recovers a few
// megabytes, so this says that it hangs.
const startLimit = time.Minute

// A process is a broker that must start and stop within startLimit, and not exit by itself.
// Its standard input takes fault commands: see ServeBroker.
type process struct{ *launch.Process }

// spawn starts this program with args as a broker whose log is appended to a file.
func spawn(log string, args ...string) (*process, error) { return spawnAs(log, launch.Self(), args...) }

// spawnAs is spawn of a program that becomes a broker.
func spawnAs(log, program string, args ...string) (*process, error) {
	p, err := launch.Start(log, exec.Command(program, args...))
	if err != nil {
		return nil, err
	}
	return &process{p}, nil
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

// inTime returns the result of wait, or an error if that takes over startLimit.
func inTime(action string, wait func() error) error {
	late, stop := countdown(startLimit)
	defer stop()
	result := make(chan error, 1)
	go func() { result <- wait() }()
	select {
	case err := <-result:
		return err
	case <-late:
		return fmt.Errorf("the broker does not %s within %v", action, startLimit)
	}
}

// serving waits until the broker is ready.
func (p *process) serving(ctx context.Context) error {
	return inTime("become ready", func() error { return p.AwaitReady(ctx) })
}

// dies waits for the process to end by itself, until limit after it was ready,
// and reports whether it did.
func (p *process) dies(limit time.Duration) bool {
	select {
	case <-p.Exited:
		return true
	case <-p.Ready:
	case <-time.After(startLimit):
		return false
	}
	select {
	case <-p.Exited:
		return true
	case <-time.After(limit):
		return false
	}
}

// kill ends the process with SIGKILL and waits until it is gone.
func (p *process) kill() error {
	if err := p.Kill(); err != nil {
		return err
	}
	if !p.Killed() {
		return fmt.Errorf("the broker exited unexpectedly: %w", p.Err)
	}
	return nil
}

// stop ends the process in order and returns an error if it did not exit with 0.
func (p *process) stop() error {
	defer p.Kill() // if it is late
	return inTime("stop", p.Stop)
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
