package sender

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// While a run is encoded, its batch is neither sent nor reported. Both follow at once.
func TestEventsDuringRun(t *testing.T) {
	const n = 5
	f := func(name string, meanwhile func(s *Sender), want error) {
		t.Run(name, func(t *testing.T) {
			bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
				s := b.sender(t, Config{DeliveryTimeout: time.Minute})
				if _, _, err := s.Produce(t.Context(), &Record{Topic: "t"}); err != nil {
					t.Fatal(err)
				}
				rs := slices.Repeat([]Record{{Topic: "t", Value: make([]byte, 100)}}, n)
				reported, failure := 0, error(nil)
				done := func(from, to int, _ Ack, err error) {
					if from != reported {
						t.Errorf("reported %d to %d after %d", from, to, reported)
					}
					reported, failure = to, err
				}

				s.lockBoth()
				w := bulk{rs: rs, done: runFunc(done)}
				if err := s.placeNext(&w, s.topics["t"], Cost(&rs[0])); err != nil || !w.startsRun() {
					t.Fatalf("%+v, %v", w, err)
				}
				s.beginRun(&w)
				s.mu.Unlock()
				meanwhile(s)
				synctest.Wait()
				if err := w.encodeRun(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				if reported > 0 || b.count() > 1 {
					t.Fatalf("reported %d, sent %d requests during the run", reported, b.count()-1)
				}
				began := time.Now()
				s.mu.Lock()
				s.endRun(&w)
				req := s.dispatch(true)
				s.unlockBoth()
				req.sendClaimed()
				synctest.Wait()
				if took := time.Since(began); reported != n || !errors.Is(failure, want) || took > 0 || s.Buffered() > 0 {
					t.Fatalf("reported %d of %d after %v: %v, want %v; %d bytes are buffered", reported, n, took, failure, want, s.Buffered())
				}
				if got := b.records("t", 0); want == nil && (len(got) != 1+n || !strings.HasPrefix(got[n], "@1 ")) {
					t.Fatalf("the run is not one batch: %v", got)
				}
			})
		})
	}

	f("nothing", func(*Sender) {}, nil)
	f("a dispatch", func(s *Sender) {
		s.mu.Lock()
		s.dispatch(false) // then only batch.skipped gets it sent
		s.mu.Unlock()
	}, nil)
	f("the time runs out", func(*Sender) { time.Sleep(2 * time.Minute) }, retry.ErrTimeout)
	f("the topic is deleted", func(s *Sender) {
		s.mu.Lock()
		s.applyMetadata(s.topics["t"], nil)
		s.mu.Unlock()
	}, wire.CodeTopicRecreated)
	f("the producer is closed", func(s *Sender) { go s.Close() }, ErrClosed)
}

func TestEveryAcceptedRecordGetsResult(t *testing.T) {
	f := func(name string, end func(s *Sender)) {
		t.Run(name, func(t *testing.T) {
			for range testenv.Cases(30) {
				bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
					s := b.sender(t, Config{})
					if _, _, err := s.Produce(t.Context(), &Record{Topic: "t"}); err != nil {
						t.Fatal(err)
					}
					rs := make([]Record, 30_000)
					for i := range rs {
						rs[i] = Record{Topic: "t", Pinned: true, Partition: int32(i / 30 % 2), Value: make([]byte, 10)}
					}
					var reported atomic.Int64
					added := make(chan int, 1)
					go func() {
						n, _ := s.EnqueueAll(t.Context(), rs, runFunc(func(from, to int, _ Ack, _ error) { reported.Add(int64(to - from)) }), true)
						added <- n
					}()
					for s.Buffered() == 0 && len(added) == 0 {
						runtime.Gosched()
					}
					end(s)
					n := <-added
					flushAll(t, s)
					synctest.Wait()
					if reported.Load() != int64(n) {
						t.Fatalf("of %d that were accepted %d were reported", n, reported.Load())
					}
				})
			}
		})
	}

	f("closed", func(s *Sender) { s.Close() })
	f("deleted", func(s *Sender) {
		s.mu.Lock()
		s.applyMetadata(s.topics["t"], nil)
		s.mu.Unlock()
	})
}

func TestAcceptSomeStopsAfterTwoRequests(t *testing.T) {
	bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{BatchBytes: 1 << 20})
		rs := make([]Record, 1500)
		for i := range rs {
			rs[i] = Record{Topic: "t", Key: counter(uint64(i)), Value: make([]byte, 1000), Time: time.UnixMilli(1)}
		}
		n, req, err := s.acceptSome(t.Context(), rs, 0, nil, acceptWait)
		req.sendClaimed()
		if want := int(2*worthwhileBytes/Cost(&rs[0])) + 1; n != want || err != nil {
			t.Fatalf("%d were taken, want %d; %v", n, want, err)
		}
	})
}

// EnqueueAll builds the same batches as Enqueue, wherever an odd record interrupts the
// fast path.
func TestScatter(t *testing.T) {
	const parts = 3
	outcome := func(rs []Record, buffer int64, together bool) (text string) {
		bubble(t, map[string]int{"t": parts, "u": parts}, func(t *testing.T, b *fake) {
			s := b.sender(t, Config{BatchBytes: 2 << 10, BufferBytes: buffer, Linger: time.Second})
			for _, topic := range []string{"t", "u"} {
				if _, _, err := s.Produce(t.Context(), &Record{Topic: topic, Pinned: true}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				s.topics[topic].sticky = sticky{current: PartitionOf(nil, parts) + 1, chosen: true}
			}
			s.topics["t"].batchBytes = 1 << 10 // as after a batch that was too large
			b.net.Stall(fakeAddr, true)
			n, err := 0, error(nil)
			if together {
				n, err = s.EnqueueAll(t.Context(), rs, nil, false)
			}
			for ; !together && n < len(rs); n++ {
				if err = s.Enqueue(t.Context(), &rs[n], nil, false); err != nil {
					break
				}
			}
			text = fmt.Sprintln(n, err, s.Buffered())
			b.net.Stall(fakeAddr, false)
			flushAll(t, s)
			for _, topic := range []string{"t", "u"} {
				for i := range parts {
					text += fmt.Sprintln(topic, i, b.records(topic, i))
				}
			}
		})
		return text
	}
	for name, other := range map[string]func(r *Record){
		"none":             func(*Record) {},
		"topic":            func(r *Record) { r.Topic = "u" },
		"pinned":           func(r *Record) { r.Pinned, r.Partition = true, (PartitionOf(r.Key, parts)+1)%parts },
		"no key":           func(r *Record) { r.Key = nil },
		"time":             func(r *Record) { r.Time = time.UnixMilli(2) },
		"large":            func(r *Record) { r.Value = make([]byte, 3<<10) },
		"too many headers": func(r *Record) { r.Headers = make([]wire.Header, wire.MaxHeaders+1) },
	} {
		for at := range 30 {
			rs := make([]Record, 40)
			for i := range rs {
				rs[i] = Record{Topic: "t", Key: counter(uint64(i)), Value: make([]byte, 100), Time: time.UnixMilli(1)}
			}
			buffer := int64(1 << 20)
			if name == "none" {
				buffer = int64(at+2)*Cost(&rs[0]) - 1
			}
			other(&rs[at])
			if got, want := outcome(rs, buffer, true), outcome(rs, buffer, false); got != want {
				t.Fatalf("%s at %d: together\n%s\none by one\n%s", name, at, got, want)
			}
		}
	}
}

// BenchmarkEncodeRun measures one record of a run, with its share of the batch's CRC.
func BenchmarkEncodeRun(b *testing.B) {
	shapes := map[string]Record{
		"bare": {Topic: "t", Value: make([]byte, 100), Time: time.UnixMilli(1)},
		"order": {Topic: "t", Key: []byte("order-000017"), Value: make([]byte, 100), Time: time.UnixMilli(1),
			Headers: []wire.Header{{Key: []byte("tenantId"), Value: []byte("17")}, {Key: []byte("traceId"), Value: make([]byte, 16)}}},
	}
	for name, r := range shapes {
		b.Run(name, func(b *testing.B) {
			rs := slices.Repeat([]Record{r}, 256)
			q := &queue{topic: &topic{name: "t"}}
			q.topic.queues = []*queue{q}
			to := &batch{queue: q, builder: wire.NewBuilder(wire.BuilderOptions{Topic: 2000})}
			for added := 0; added < b.N; added += len(rs) - 1 {
				w := bulk{b: to, rs: rs, next: 1, maxCost: 1 << 20, maxBytes: 1 << 20}
				if err := w.encodeRun(); err != nil || w.next != len(rs) {
					b.Fatal(w.next, err)
				}
				buf, _ := to.builder.Build()
				buf.Release()
			}
		})
	}
}
