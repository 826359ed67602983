package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/wire"
)

// A shutdown hook closes the consumer, or its client, while the loop still works on a poll.
func TestRecordsOutliveClose(t *testing.T) {
	f := func(codec wire.Codec, maxRecords int, closeClient bool) {
		t.Helper()
		bubble(t, map[string]int{"mine": 1, "other": 1}, func(t *testing.T, b *fake) {
			mine, other := bytes.Repeat([]byte("m"), 1000), bytes.Repeat([]byte("o"), 1000)
			b.put("mine", 0, codec, nil, mine, mine, mine)
			b.put("other", 0, codec, nil, other, other, other)
			poll := func(c *Client, topic string) (*Consumer, []Message) {
				x := newConsumer(t, c, ConsumerOptions{MaxRecords: maxRecords})
				if err := x.Assign(t.Context(), topic, 0, Range{To: End()}); err != nil {
					t.Fatal(err)
				}
				records, err := x.Poll(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				return x, records
			}
			c := b.client(t)
			x, records := poll(c, "mine")
			if closeClient {
				c.Close()
			} else {
				x.Close()
			}
			for range 8 {
				poll(b.client(t), "other")
			}
			for i, m := range records {
				if !bytes.Equal(m.Value, mine) || len(m.Headers) != 1 || string(m.Headers[0].Key) != "i" {
					t.Errorf("%v, %d records a poll: record %d has become %.10q with headers %q", codec, maxRecords, i, m.Value, m.Headers)
				}
			}
			if _, err := x.Poll(t.Context()); err != ErrClosed || x.Buffered() != 0 {
				t.Errorf("after Close: %v, with %d bytes buffered", err, x.Buffered())
			}
		})
	}
	for _, codec := range []wire.Codec{wire.None, wire.Snappy} {
		f(codec, 3, false)
		f(codec, 2, false) // the batch is still open
		f(codec, 3, true)
	}
}

func TestPollWithAnEndedContext(t *testing.T) {
	bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
		for range 3 {
			b.put("t", 0, wire.Snappy, []int64{1, 2, 3})
		}
		x := newConsumer(t, b.client(t), ConsumerOptions{MaxRecords: 2})
		if err := x.Assign(t.Context(), "t", 0, Range{To: End()}); err != nil {
			t.Fatal(err)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		var got []wire.Offset
		for len(got) < 9 {
			synctest.Wait() // the backlog is prefetched
			if records, err := x.Poll(ended); len(records) > 0 || !errors.Is(err, context.Canceled) {
				t.Fatalf("after %v: %d records, %v", got, len(records), err)
			}
			records, err := x.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range records {
				got = append(got, m.Offset)
			}
		}
		if !slices.Equal(got, upTo(0, 9)) {
			t.Fatalf("read %v", got)
		}
	})
}

// A Poll that drops every record neither waits nor returns while the fetches keep up with it.
func TestPollNoticesItsContextWhileItDropsRecords(t *testing.T) {
	bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
		for range 10 {
			b.put("t", 0, wire.None, []int64{100})
		}
		b.put("t", 0, wire.None, []int64{1})
		x := newConsumer(t, b.client(t), ConsumerOptions{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		x.hold = func(*cursor, wire.Epoch) bool { cancel(); return false } // called as a batch is opened
		if err := x.Assign(ctx, "t", 0, Range{To: AtTime(EventTime, 50)}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if records, err := x.Poll(ctx); len(records) > 0 || !errors.Is(err, context.Canceled) {
			t.Fatalf("%d records, %v", len(records), err)
		}
		if got, err := offsetsOf(t, x); err != nil || !slices.Equal(got, []wire.Offset{10}) {
			t.Fatalf("then read %v, %v", got, err)
		}
	})
}
