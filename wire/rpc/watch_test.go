package rpc

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/wire"
)

// TestWatch has four calls follow each other, each with one of two contexts or with
// none, in every order. During the last, the end of a context stops it if that is its
// own, and only then, however late the news of it comes.
func TestWatch(t *testing.T) {
	for order := range 3 * 3 * 3 * 3 {
		synctest.Test(t, func(t *testing.T) {
			var h parking
			c := newBed(t, &h, nil).dial()
			ending, end := context.WithCancel(context.Background())
			all := []context.Context{ending, t.Context(), context.Background()}
			left := order
			for range 3 {
				a := ask(all[left%3], c, 1, false)
				synctest.Wait()
				h.answer(1)
				a.wantOK(t, 1)
				left /= 3
			}
			last := ask(all[left], c, 2, false)
			synctest.Wait()
			if end(); all[left] == ending {
				if <-last.done; !errors.Is(last.err, context.Canceled) {
					t.Errorf("order %d: %v", order, last.err)
				}
				h.answer(2)
				return
			}
			c.contextEnded(ending.Done())
			synctest.Wait()
			h.answer(2)
			last.wantOK(t, 2)
		})
	}
}

// TestWatchStays: a context is watched between calls from its second one on, and no
// longer than the connection lives. One that ends there stops whoever comes with it next.
func TestWatchStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBed(t, handlerFunc(echo), nil).dial()
		twice := func(ctx context.Context) {
			t.Helper()
			for _, stays := range []bool{false, true} {
				if ask(ctx, c, 1, false).wantOK(t, 1); (c.watch.stop != nil) != stays {
					t.Fatalf("watched behind the call: %v", !stays)
				}
			}
		}
		ctx, end := context.WithCancel(context.Background())
		twice(ctx)
		p, err := c.Begin(ctx, &wire.TrimRequest{Topic: wire.FirstUserTopic}, new(wire.TrimResponse))
		if err != nil {
			t.Fatal(err)
		}
		end()
		synctest.Wait()
		if err := p.Wait(ctx); !errors.Is(err, context.Canceled) {
			t.Fatalf("with a context that has ended: %v", err)
		}
		synctest.Wait()
		twice(t.Context())
		if c.Close(); c.watch.stop != nil {
			t.Fatal("the context keeps a connection that has ended")
		}
	})
}
