package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"syscall"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
	"github.com/teralog/teralog/internal/harness/launch"
	"github.com/teralog/teralog/internal/task"
)

const (
	readyWithin = 10 * time.Second
	stopWithin  = 10 * time.Second
)

// A server is the process that is measured. It listens on loopback only, and
// does not outlive this process.
type server struct {
	*launch.Process
	addr string // host:port
	log  string // file

	others []*server // the rest of its cluster
}

// start runs a server with its output in the file log, and returns once it
// accepts connections on addr.
func start(ctx context.Context, addr, log, name string, args ...string) (*server, error) {
	p, err := launch.Start(log, exec.Command(name, args...))
	if err != nil {
		return nil, err
	}
	s := &server{Process: p, addr: addr, log: log}
	for deadline := time.Now().Add(readyWithin); ; {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			return s, c.Close()
		}
		select {
		case <-s.Exited:
			return nil, fmt.Errorf("%s ended before it listened: %s", name, s.LastLine())
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), s.stop())
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			return nil, errors.Join(fmt.Errorf("%s does not listen on %s after %s: %s", name, addr, readyWithin, s.LastLine()), s.stop())
		}
	}
}

// startCluster starts n servers together, since one may not listen without a
// quorum. node receives the client address of server i and the peer addresses of all.
func startCluster(n int, node func(i int, addr string, peers []string) (*server, error)) (*server, error) {
	addrs, err := measure.FreeAddrs(2 * n)
	if err != nil {
		return nil, err
	}
	servers := make([]*server, n)
	errs := task.Parallel(n, func(i int) (err error) {
		servers[i], err = node(i, addrs[i], addrs[n:])
		return err
	})
	if err := errors.Join(errs...); err != nil {
		for _, s := range servers {
			if s != nil {
				s.end(syscall.SIGKILL)
			}
		}
		return nil, err
	}
	servers[0].others = servers[1:]
	return servers[0], nil
}

// prepare repeats create until the cluster has formed. If it never succeeds, the servers are stopped.
func (s *server) prepare(ctx context.Context, create func() error) (*server, error) {
	for deadline := time.Now().Add(3 * readyWithin); ; time.Sleep(100 * time.Millisecond) {
		if err := create(); err == nil {
			return s, nil
		} else if ctx.Err() != nil || time.Now().After(deadline) {
			return nil, errors.Join(err, s.stop())
		}
	}
}

// stop ends a single server cleanly. A cluster is killed: its last server could hand nothing over.
func (s *server) stop() error {
	if len(s.others) == 0 {
		return s.end(syscall.SIGTERM)
	}
	err := s.end(syscall.SIGKILL)
	for _, other := range s.others {
		err = errors.Join(err, other.end(syscall.SIGKILL))
	}
	return err
}

// end signals the process, and kills it after stopWithin.
func (s *server) end(signal syscall.Signal) error {
	select {
	case <-s.Exited:
		return fmt.Errorf("the server ended by itself (%v): %s", s.Err, s.LastLine())
	default:
	}
	s.Signal(signal) // fails only if it has just ended
	select {
	case <-s.Exited:
	case <-time.After(stopWithin):
		s.Kill()
	}
	return nil
}
