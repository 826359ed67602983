package cluster

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/teralog/teralog/internal/testkit/launch"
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
	return spawn(launch.Self(), dir, serveArgs(dir, listen, flags))
}

// SpawnDev is Spawn for a broker that accepts faults.
func SpawnDev(dir, listen string, flags ...string) (*Process, error) {
	return spawn(launch.Self(), dir, DevArgs(dir, serveArgs(dir, listen, flags)))
}

// DevArgs turns the arguments that serve a node's directory into those of a broker that accepts faults.
func DevArgs(dir string, serve []string) []string {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	return append([]string{"dev", "broker", filepath.Dir(dir)}, serve[1:]...)
}

// SpawnBinary is Spawn for another build of teralog.
func SpawnBinary(binary, dir, listen string, flags ...string) (*Process, error) {
	return spawn(binary, dir, serveArgs(dir, listen, flags))
}

func spawn(binary, dir string, args []string) (*Process, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	p, err := launch.Start(filepath.Join(dir, "broker.log"), exec.Command(binary, args...))
	if err != nil {
		return nil, err
	}
	if err := p.AwaitReady(context.Background()); err != nil {
		return nil, err
	}
	if p.Addr == "" {
		return nil, errors.Join(errors.New("the broker has no plaintext listener"), p.Kill())
	}
	return &Process{Addr: p.Addr, HTTP: p.HTTP, PID: p.PID, Kill: p.Kill, Stop: p.Stop, Exited: p.Exited}, nil
}
