package work

import (
	"context"
	"time"

	"github.com/teralog/teralog/mem"
)

// Run serves all queues and wheels, including those added later, until ctx
// ends. It then drops waiting jobs and waits for running ones. Call it once.
func (s *Set) Run(ctx context.Context) {
	s.mu.Lock()
	s.running = ctx
	for _, q := range s.queues {
		s.startQueue(q)
	}
	for _, w := range s.wheels {
		s.startWheel(ctx, w)
	}
	s.mu.Unlock()

	<-ctx.Done()

	s.mu.Lock()
	s.running = nil
	for _, q := range s.queues {
		q.close()
	}
	s.mu.Unlock()
	s.workers.Wait()
}

func (s *Set) startQueue(q *Queue) {
	for range q.workers {
		if q.detached {
			go q.serve()
		} else {
			s.workers.Go(q.serve)
		}
	}
}

func (q *Queue) serve() {
	for j, ok := q.pop(true); ok; j, ok = q.pop(true) {
		q.run(j)
	}
}

func (s *Set) startWheel(ctx context.Context, w *mem.Wheel) {
	s.workers.Go(func() {
		timer := time.NewTimer(0)
		defer timer.Stop()
		for {
			if next := w.Advance(s.now().Mono); next >= 0 {
				timer.Reset(next - s.now().Mono)
			}
			select {
			case <-timer.C:
			case <-w.Wake():
			case <-ctx.Done():
				return
			}
		}
	})
}
