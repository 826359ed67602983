package launch

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// A Process is a child of this one. Its methods may be called concurrently.
type Process struct {
	PID   int
	Stdin io.Writer

	Ready      chan struct{} // closed when a broker serves; never, if it exits before
	Addr, HTTP string        // set once Ready; HTTP is empty without a console

	Exited chan struct{}
	Err    error // set once Exited; nil for status 0

	cmd *exec.Cmd
	log string
}

// Self returns the name by which this executable can be run.
func Self() string {
	self, err := os.Executable()
	if err != nil { // it reads /proc on Linux
		return os.Args[0]
	}
	return self
}

// Start starts cmd, and appends its output, except for a broker's ready line, to the file log.
// If cmd.Stdout is set, standard output goes there and the process never becomes Ready.
func Start(log string, cmd *exec.Cmd) (*Process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	p := &Process{Ready: make(chan struct{}), Exited: make(chan struct{}), cmd: cmd, log: log}
	cmd.Stderr, cmd.SysProcAttr = file, ChildAttr()
	var stdout io.Reader
	p.Stdin, err = cmd.StdinPipe()
	if err == nil && cmd.Stdout == nil {
		stdout, err = cmd.StdoutPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	p.PID = cmd.Process.Pid
	go func() {
		if stdout != nil {
			p.readOutput(bufio.NewReader(stdout), file)
		}
		file.Close()
		p.Err = cmd.Wait()
		close(p.Exited)
	}()
	return p, nil
}

func (p *Process) readOutput(stdout *bufio.Reader, log io.Writer) {
	line, _ := stdout.ReadString('\n')
	if strings.Contains(line, " ready: ") {
		p.Addr, p.HTTP = field(line, "ready: listen "), field(line, ", http ")
		close(p.Ready)
	} else {
		io.WriteString(log, line)
	}
	io.Copy(log, stdout)
}

// AwaitReady waits until the broker serves.
func (p *Process) AwaitReady(ctx context.Context) error {
	select {
	case <-p.Ready:
		return nil
	case <-p.Exited:
		return fmt.Errorf("the broker did not become ready (%v): %s", p.Err, p.LastLine())
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Signal sends s. It fails if the process has exited.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Suspend sends SIGSTOP.
func (p *Process) Suspend() error { return p.Signal(sigStop) }

// Resume sends SIGCONT.
func (p *Process) Resume() error { return p.Signal(sigCont) }

// Kill sends SIGKILL and waits until the process has exited.
func (p *Process) Kill() error { return p.end(os.Kill) }

// Stop sends SIGTERM and waits until the process has exited, which it must do with status 0.
func (p *Process) Stop() error {
	if err := p.end(syscall.SIGTERM); err != nil || p.Err == nil {
		return err
	}
	return fmt.Errorf("the broker ended with %v: %s", p.Err, p.LastLine()) // not wrapped: its exit code is not ours
}

func (p *Process) end(s os.Signal) error {
	if err := p.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	p.Resume() // a suspended process does not handle SIGTERM
	<-p.Exited
	return nil
}

// ExitCode returns the status of a process that has exited, or -1 if a signal ended it.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }

// Killed reports whether the process, which has exited, was ended by SIGKILL.
func (p *Process) Killed() bool {
	s, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return ok && s.Signaled() && s.Signal() == syscall.SIGKILL
}

// field returns the text of a ready line between label and the next comma.
func field(line, label string) string {
	_, rest, _ := strings.Cut(strings.TrimSpace(line), label)
	value, _, _ := strings.Cut(rest, ",")
	return value
}

// LastLine returns the end of the log. Errors quote it, because a temporary log is gone
// by the time the user sees them.
func (p *Process) LastLine() []byte {
	b, _ := os.ReadFile(p.log)
	b = bytes.TrimSpace(b)
	return b[bytes.LastIndexByte(b, '\n')+1:]
}
