package repl

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// The owner has taken its signals and waits for the inbox, while new settings and then a write arrive.
func TestWriteDoesNotOvertakeConfigure(t *testing.T) {
	s, p, clock := realSet(t, Settings{})
	defer s.Close()
	one := newSender(t, p, clock, 100, 1)
	one.send(t, true)

	p.loop.inbox.mu.Lock()
	p.loop.signal(dueTasks)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		p.loop.iterateInline(mem.Now{})
		p.loop.AfterIteration()
	}()
	for p.loop.pending() != 0 {
		runtime.Gosched()
	}
	p.Configure(Settings{Flush: Sync})
	var flushed wire.Offset
	one.ws[0].Done = func(_ storage.Appended, err error) {
		flushed = p.View().Flushed
		one.done <- err
	}
	p.loop.inbox.tasks = append(p.loop.inbox.tasks, task{writes: one.ws})
	p.loop.inbox.mu.Unlock()
	if err := <-one.done; err != nil || flushed != 2 {
		t.Errorf("acknowledged with %v while offset %d was flushed, want 2", err, flushed)
	}
	<-ended
}

func TestFlushDoesNotWaitForAnotherDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openShop(t, 2, 2, Settings{Flush: Sync}, SetConfig{PointEvery: time.Hour})
		defer s.stop()
		defer s.set.Close()
		s.settled(0).want(t, wire.CodeOK, 0)
		p, acked := s.leader(0), false
		if !p.Produce([]Write{{Batch: batchFor(t, p.ID()), Acks: wire.AcksAll, Done: func(storage.Appended, error) { acked = true }}}) {
			t.Fatal("the partition is not idle")
		}
		p.Enter(false)
		synctest.Wait() // as if the round's next append hung
		if !acked {
			t.Error("the flush has not started")
		}
		p.Leave()
	})
}
