package torture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/client"
)

var retryModes = [...]string{client.RetryInPlace: "in-place", client.RetryDelayed: "delayed", client.RetryOrdered: "ordered"}

// handlers runs one group in each retry mode. Every record must be handled, in key
// order where the mode promises it, and every poison record must become exactly
// one dead letter.
type handlers struct {
	counterTopic
	handled [len(retryModes)]map[int]bool
}

func newHandlers(c *client.Client, seed uint64) workload {
	w := &handlers{counterTopic: counterTopic{c: c, seed: seed, name: "handler-counters"}}
	for mode := range w.handled {
		w.handled[mode] = map[int]bool{}
	}
	return w
}

func poisoned(n int) bool { return n%23 == 5 }

func (w *handlers) run(ctx context.Context) error {
	return w.churn(ctx, w.handled[:], w.member)
}

func (w *handlers) progress() int64 { return w.slowest(w.handled[:]...) }

func (w *handlers) member(ctx context.Context, mode int, r client.Range) error {
	o := client.HandlerOptions{GroupOptions: w.options(retryModes[mode]), Workers: 4,
		Retry: client.RetryPolicy{Mode: client.RetryMode(mode), Delays: []time.Duration{10 * time.Millisecond, 50 * time.Millisecond}}}
	o.Range = r
	return w.c.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
		n := counterOf(d.Value)
		if poisoned(n) || n%7 == 0 && d.Attempt == 1 {
			return errors.New("planned failure")
		}
		previous := n - counterKeys
		w.mu.Lock()
		w.handled[mode][n] = true
		inOrder := previous < 0 || poisoned(previous) || w.handled[mode][previous]
		w.mu.Unlock()
		if !inOrder && o.Retry.Mode != client.RetryDelayed {
			w.fail(fmt.Errorf("%s: record %d overtook record %d", o.Group, n, previous))
		}
		return nil
	})
}

func (w *handlers) verify(ctx context.Context) (string, error) {
	total := 0
	for mode, group := range retryModes {
		if err := w.member(ctx, mode, client.Range{To: client.End()}); err != nil {
			return "", err
		}
		letters := map[int]int{}
		for l, err := range w.c.DeadLetters(ctx, group) {
			if err != nil {
				return "", err
			}
			letters[counterOf(l.Value)]++
			total++
		}
		for n := range w.written {
			if handled := w.handled[mode][n]; poisoned(n) && letters[n] != 1 || !poisoned(n) && (letters[n] > 0 || !handled) {
				w.fail(fmt.Errorf("%s: record %d has %d dead letters; handled: %t", group, n, letters[n], handled))
			}
		}
	}
	return fmt.Sprintf("%d records in each of %d retry modes, %d dead letters", w.written, len(retryModes), total), w.violation
}
