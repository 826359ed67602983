package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
	"github.com/teralog/teralog/internal/base/task"
)

// brokers are the processes of one system.
type brokers []*process

type process struct {
	*os.Process
	ended chan struct{}
}

// start adds a process that runs in dir. Only its standard error is shown.
func (b *brokers) start(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	measure.Child(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	p := &process{cmd.Process, make(chan struct{})}
	go func() {
		cmd.Wait()
		close(p.ended)
	}()
	*b = append(*b, p)
	return nil
}

// await repeats try until it succeeds. It gives up after five minutes, or once a process has ended.
func (b brokers) await(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		for _, p := range b {
			select {
			case <-p.ended:
				return fmt.Errorf("a broker has ended: %w", err)
			default:
			}
		}
		if !task.Sleep(ctx, 500*time.Millisecond) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

func (b brokers) brokerCPU() (sum time.Duration, err error) {
	for _, p := range b {
		used, err := measure.BrokerCPU(p.Pid)
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

func (b brokers) stop() {
	for _, p := range b {
		p.Kill()
		<-p.ended
	}
}
