package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
)

const delayTopic = "reminders"

// delays schedules records and cancels some. None may be early, lost or repeated.
type delays struct {
	ledger.Timetable
	c                    *client.Client
	rnd                  *rand.Rand
	scheduled, cancelled int
	released             atomic.Int64
}

func newDelays(c *client.Client, seed uint64) workload {
	return &delays{c: c, rnd: rand.New(rand.NewPCG(seed, 0))}
}

func (w *delays) setUp(ctx context.Context) error { return createSyncTopic(ctx, w.c, delayTopic, 4) }

func (w *delays) run(parent context.Context) error {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	var all sync.WaitGroup
	all.Go(func() { fail(w.feed(ctx)) })
	all.Go(func() {
		fail(readCommitted(ctx, w.c, delayTopic, client.Range{}, func(*client.Message) error {
			w.released.Add(1)
			return nil
		}))
	})
	all.Wait()
	return context.Cause(ctx)
}

func (w *delays) progress() int64 { return w.released.Load() }

func (w *delays) feed(ctx context.Context) error {
	p, err := w.c.NewProducer(client.ProducerOptions{DeliveryTimeout: clientTimeout})
	if err != nil {
		return err
	}
	defer p.Discard()
	for err == nil {
		time.Sleep(100 * time.Millisecond)
		err = w.schedule(ctx, p)
	}
	return err
}

func (w *delays) schedule(ctx context.Context, p *client.Producer) error {
	var records [8]client.DelayedRecord
	var numbers [len(records)]int
	for i := range records {
		r := &records[i]
		r.Topic, r.At = delayTopic, time.UnixMilli(time.Now().UnixMilli()+w.rnd.Int64N(int64(64)<<i))
		numbers[i], r.Value = w.Add(r.At.UnixMilli())
	}
	ids, err := p.ScheduleAll(ctx, records[:])
	if err != nil {
		return err
	}
	for _, n := range numbers {
		w.Set(n, ledger.Scheduled)
	}
	w.scheduled += len(ids)
	i := w.rnd.IntN(len(ids))
	switch err := w.c.CancelDelay(ctx, ids[i]); {
	case err == nil:
		w.Set(numbers[i], ledger.Cancelled)
		w.cancelled++
	case !errors.Is(err, wire.CodeUnknownDelay):
		w.Set(numbers[i], ledger.Unsure)
		return err
	}
	return nil
}

func (w *delays) verify(ctx context.Context) (string, error) {
	for pending := true; pending; time.Sleep(100 * time.Millisecond) {
		list, err := w.c.ListDelays(ctx, delayTopic, 0)
		if err != nil {
			return "", fmt.Errorf("wait for the last releases: %w", err)
		}
		pending = len(list.Targets) > 0
	}
	err := readCommitted(ctx, w.c, delayTopic, client.Range{To: client.End()}, func(m *client.Message) error { return w.Read(m.Value, m.AppendTime) })
	return fmt.Sprintf("%d records scheduled, %d cancelled", w.scheduled, w.cancelled), cmp.Or(err, w.Check())
}
