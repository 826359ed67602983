package checkpoint

import (
	"context"
	"fmt"
	"time"
)

// Run makes rounds until ctx or the runtime ends. Each directory has its own
// goroutine, so that a hung disk does not stop the others.
func (c *Checkpointer) Run(ctx context.Context) {
	rt, minPause := c.config.Runtime, c.config.PointEvery/rounds
	timer := time.NewTimer(minPause)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-rt.Stopped():
			return
		case <-c.probes:
		case <-timer.C:
			if now := rt.Now(); c.Due(now) {
				c.Round(now)
			} else {
				c.serveTrims()
			}
			timer.Reset(min(c.pause(rt.Mono()), c.config.PointEvery))
		}
	}
}

// meanwhile runs slow on another goroutine. Until that returns or the directory fails, it calls serve at each interval.
func (c *Checkpointer) meanwhile(slow func(), interval time.Duration, serve func()) {
	if c.config.Runtime.Manual() {
		slow()
		return
	}
	done := make(chan struct{})
	defer func() { <-done }()
	go func() {
		defer close(done)
		defer c.config.Disk.FailOnPanic("checkpointer")
		slow()
	}()
	for c.config.Disk.Err() == nil {
		select {
		case <-done:
			return
		case <-time.After(interval):
			serve()
		}
	}
}

// serveDuring runs merge, and meanwhile does the work that requests wait for.
// A syncfs also waits for other programs' files, so its duration says nothing about the disk. But it
// holds up the fsyncs that would reveal a hung one, so the disk is probed every PointEvery.
func (c *Checkpointer) serveDuring(merge func()) {
	c.meanwhile(merge, c.config.PointEvery, func() {
		if err := c.config.Disk.Dir().Probe(); err != nil {
			c.writeFailed(fmt.Errorf("probe: %w", err))
			return
		}
		c.serveTrims()
	})
}

// serveTrims does the work that requests wait for, during a long round or the pause after it.
func (c *Checkpointer) serveTrims() {
	if c.config.Disk.Err() != nil {
		return
	}
	defer c.config.Disk.FailOnPanic("checkpointer")
	c.captureTrimmed()
	c.syncTrimmed(true)
	c.save()
	c.startUnlinking()
}

// Probe waits until Run is between rounds, the directory has failed or the runtime
// has stopped. It returns an error only if ctx ends first.
func (c *Checkpointer) Probe(ctx context.Context) error {
	select {
	case c.probes <- struct{}{}:
	case <-c.config.Disk.Failed():
	case <-c.config.Runtime.Stopped():
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// Run scrubs until ctx, the runtime or the directory ends.
func (s *Scrubber) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			s.Save()
			return
		case <-s.config.Runtime.Stopped():
			s.Save()
			return
		case <-s.config.Disk.Failed():
			return
		case <-timer.C:
			now := s.config.Runtime.Now()
			timer.Reset(max(s.Step(now)-now.Mono, 0))
		}
	}
}
