package cluster

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/teralog/teralog/bench/internal/host"
)

// A Process is a running broker. Its fields are those of bench.Broker.
type Process struct {
	Addr       string
	HTTP       string
	PID        int
	Kill, Stop func() error
	Exited     <-chan struct{}
}

func serveArgs(dir, listen string, flags []string) []string {
	return append([]string{"serve", "--data-dir", filepath.Join(dir, "data"), "--listen", listen}, flags...)
}

// Spawn runs this executable as a broker and waits until it is ready. The broker
// logs to broker.log in dir.
func Spawn(dir, listen string, flags ...string) (*Process, error) {
	return spawnSelf(dir, serveArgs(dir, listen, flags))
}

// SpawnDev is Spawn for a broker that accepts faults.
func SpawnDev(dir, listen string, flags ...string) (*Process, error) {
	return spawnSelf(dir, DevArgs(dir, serveArgs(dir, listen, flags)))
}

// DevArgs turns the arguments that serve a node's directory into those of a broker that accepts faults.
func DevArgs(dir string, serve []string) []string {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	return append([]string{"dev", "broker", filepath.Dir(dir)}, serve[1:]...)
}

func spawnSelf(dir string, args []string) (*Process, error) {
	self, err := os.Executable()
	if err != nil { // it reads /proc on Linux
		self, err = exec.LookPath(os.Args[0])
	}
	if err != nil {
		return nil, err
	}
	return spawn(self, dir, args)
}

// SpawnBinary is Spawn for another build of teralog.
func SpawnBinary(binary, dir, listen string, flags ...string) (*Process, error) {
	return spawn(binary, dir, serveArgs(dir, listen, flags))
}

func spawn(binary, dir string, args []string) (*Process, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	log, err := os.OpenFile(filepath.Join(dir, "broker.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	child := exec.Command(binary, args...)
	child.Stderr, child.SysProcAttr = log, host.ChildAttr()
	stdout, err := child.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := child.Start(); err != nil {
		return nil, err
	}
	ready, _ := bufio.NewReader(stdout).ReadString('\n')
	p := &Process{Addr: field(ready, "ready: listen "), HTTP: field(ready, ", http "), PID: child.Process.Pid}
	if p.Addr == "" {
		child.Process.Kill()
		return nil, fmt.Errorf("the broker did not become ready (%v): %s", child.Wait(), lastLine(log.Name()))
	}
	p.control(child, log.Name())
	return p, nil
}

func (p *Process) control(child *exec.Cmd, log string) {
	exited := make(chan struct{})
	var status error
	go func() {
		status = child.Wait()
		close(exited)
	}()
	end := func(s os.Signal) error {
		if err := child.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return err
		}
		host.Resume(child.Process) // a suspended process does not handle SIGTERM
		<-exited
		if status != nil && s != os.Kill {
			return fmt.Errorf("the broker ended with %v: %s", status, lastLine(log)) // not wrapped: its exit code is not ours
		}
		return nil
	}
	p.Exited = exited
	p.Kill = func() error { return end(os.Kill) }
	p.Stop = func() error { return end(syscall.SIGTERM) }
}

// field returns the text of a ready line between label and the next comma.
func field(line, label string) string {
	_, rest, _ := strings.Cut(strings.TrimSpace(line), label)
	value, _, _ := strings.Cut(rest, ",")
	return value
}

// lastLine quotes the log because a temporary one is gone by the time the user
// sees the error.
func lastLine(file string) []byte {
	b, _ := os.ReadFile(file)
	b = bytes.TrimSpace(b)
	return b[bytes.LastIndexByte(b, '\n')+1:]
}
