package client

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// TestWhileWritten stands between the two ends of the writing of many records
// into one batch, where others have the mutex: the batch is neither sent nor told
// of before all are in it, whatever becomes of it meanwhile, and then at once.
func TestWhileWritten(t *testing.T) {
	const n = 5
	f := func(name string, meanwhile func(p *Producer), want error) {
		t.Run(name, func(t *testing.T) {
			bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
				p := newProducer(t, b.client(t), ProducerOptions{DeliveryTimeout: time.Minute})
				if _, err := p.Produce(t.Context(), Record{Topic: "t"}); err != nil {
					t.Fatal(err)
				}
				sent := requests(t, b)
				rs := slices.Repeat([]Record{{Topic: "t", Value: make([]byte, 100)}}, n)
				told, failure := 0, error(nil)
				done := func(from, to int, _ Ack, err error) {
					if from != told {
						t.Errorf("told of %d to %d after %d", from, to, told)
					}
					told, failure = to, err
				}

				p.begin()
				w := writing{rs: rs, done: done}
				if err := p.placeNext(&w, p.topics["t"], cost(&rs[0])); err != nil || !w.runs() {
					t.Fatalf("%+v, %v", w, err)
				}
				p.beginRun(&w)
				p.mu.Unlock()
				meanwhile(p)
				synctest.Wait()
				if err := w.write(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				if told > 0 || len(*sent) > 0 {
					t.Fatalf("told of %d, sent %v, while they were written", told, *sent)
				}
				began := time.Now()
				p.mu.Lock()
				p.endRun(&w)
				req := p.announce(true)
				p.end()
				req.carry()
				synctest.Wait()
				if took := time.Since(began); told != n || !errors.Is(failure, want) || took > 0 || p.Buffered() > 0 {
					t.Fatalf("told of %d of %d after %v: %v, want %v; %d bytes are buffered", told, n, took, failure, want, p.Buffered())
				}
				if want == nil && fmt.Sprint(*sent) != "[[5]]" {
					t.Fatalf("sent %v", *sent)
				}
			})
		})
	}

	f("nothing", func(*Producer) {}, nil)
	f("a look for work", func(p *Producer) {
		p.mu.Lock()
		p.announce(false) // so only that it was passed over has it sent
		p.mu.Unlock()
	}, nil)
	f("the time runs out", func(*Producer) { time.Sleep(2 * time.Minute) }, ErrTimeout)
	f("the topic is deleted", func(p *Producer) {
		p.mu.Lock()
		p.redirect(p.topics["t"], nil)
		p.mu.Unlock()
	}, wire.CodeTopicRecreated)
	f("the producer is closed", func(p *Producer) { go p.Close() }, ErrClosed)
}

// TestGiveWhileEnding gives many records, to two partitions in turn, while the topic
// is deleted or the producer closed: whatever was accepted has its outcome.
func TestGiveWhileEnding(t *testing.T) {
	f := func(name string, end func(p *Producer)) {
		t.Run(name, func(t *testing.T) {
			for range testenv.Runs(30) {
				bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
					p := newProducer(t, b.client(t), ProducerOptions{})
					if _, err := p.Produce(t.Context(), Record{Topic: "t"}); err != nil {
						t.Fatal(err)
					}
					rs := make([]Record, 30_000)
					for i := range rs {
						rs[i] = Record{Topic: "t", Pinned: true, Partition: int32(i / 30 % 2), Value: make([]byte, 10)}
					}
					var told atomic.Int64
					given := make(chan int, 1)
					go func() {
						n, _ := p.ProduceAll(t.Context(), rs, func(from, to int, _ Ack, _ error) { told.Add(int64(to - from)) })
						given <- n
					}()
					for p.Buffered() == 0 && len(given) == 0 {
						runtime.Gosched()
					}
					end(p)
					n := <-given
					if err := p.Flush(t.Context()); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
					if told.Load() != int64(n) {
						t.Fatalf("of %d that were accepted %d were told of", n, told.Load())
					}
				})
			}
		})
	}

	f("closed", func(p *Producer) { p.Close() })
	f("deleted", func(p *Producer) {
		p.mu.Lock()
		p.redirect(p.topics["t"], nil)
		p.mu.Unlock()
	})
}

// TestBareAmongOthers gives bare values together with records that differ from them in
// one thing each, into small batches and a small buffer: each is read as it was given.
func TestBareAmongOthers(t *testing.T) {
	bubble(t, map[string]int{"t": 1, "u": 1, "tu": 1}, func(t *testing.T, b *fake) {
		const buffer = 20 << 10
		longer := strings.Clone("tu") // begins where the usual name does
		p := newProducer(t, b.client(t), ProducerOptions{BatchBytes: 8 << 10, BufferBytes: buffer})
		rnd, rs, want := rand.New(rand.NewPCG(1, 0)), make([]Record, 5000), map[string][]string{}
		for i := range rs {
			r := Record{Topic: longer[:1], Value: counter(uint64(i)), Time: time.UnixMilli(7)}
			switch rnd.IntN(150) {
			case 0:
				r.Topic = "u"
			case 1:
				r.Key = []byte{}
			case 2:
				r.Headers = []wire.Header{{Key: []byte("h")}}
			case 3:
				r.Time = time.UnixMilli(8)
			case 4:
				r.Value = nil
			case 5:
				r.Value = make([]byte, rnd.IntN(9000))
			case 6:
				r.Topic = longer
			case 7:
				r.Topic = "t"
			}
			rs[i], want[r.Topic] = r, append(want[r.Topic], fmt.Sprintf("%#v", []any{r.Time.UnixMilli(), r.Key, r.Value, r.Headers}))
		}
		for len(rs) > 0 {
			n, err := p.TryProduceAll(t.Context(), rs, nil)
			if rs = rs[n:]; err != nil && err != ErrBufferFull || p.Buffered() > buffer {
				t.Fatalf("%v, %d bytes are buffered", err, p.Buffered())
			}
			if err := p.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for topic, want := range want {
			var got []string
			b.topics[topic].parts[0].each(func(_ wire.Batch, r *wire.Record) {
				got = append(got, fmt.Sprintf("%#v", []any{r.Time, r.Key, r.Value, r.Headers}))
			})
			if !slices.Equal(got, want) {
				t.Errorf("topic %s: its %d records are not the %d given", topic, len(got), len(want))
			}
		}
	})
}

// requests notes, from now on, how many records each batch of each request has.
func requests(t *testing.T, b *fake) *[][]int {
	var sent [][]int
	b.intercept(func(c *wire.Call) bool {
		if c.API != wire.APIProduce {
			return false
		}
		var m wire.ProduceRequest
		if err := c.Decode(&m); err != nil {
			t.Error(err)
		}
		var sizes []int
		for _, batch := range m.Batches {
			sizes = append(sizes, batch.Count())
		}
		sent = append(sent, sizes)
		return false
	})
	return &sent
}

// TestBurst gives records of 1,000 bytes by one call to a producer that has nothing on
// its way, and looks at the first request.
func TestBurst(t *testing.T) {
	f := func(o ProducerOptions, records int, partitions int32, want ...int) {
		t.Helper()
		bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
			o.BatchBytes = 64 << 10
			p := newProducer(t, b.client(t), o)
			if _, err := p.Produce(t.Context(), Record{Topic: "t"}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			sent, rs := requests(t, b), make([]Record, records)
			for i := range rs {
				rs[i] = Record{Topic: "t", Pinned: true, Partition: int32(i) % partitions, Value: make([]byte, 1000)}
			}
			if _, err := p.ProduceAll(t.Context(), rs, nil); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if len(*sent) == 0 || !slices.Equal((*sent)[0], want) {
				t.Fatalf("%d records with %+v went as %v, want %v first", records, o, *sent, want)
			}
		})
	}

	f(ProducerOptions{}, 9, 3, 3, 3, 3)
	f(ProducerOptions{}, 250, 1, 64, 64, 64, 58)
	f(ProducerOptions{}, 210, 3, 64, 6, 64, 6, 64, 6)
	f(ProducerOptions{Codec: wire.Snappy}, 100, 1, 64, 36) // pooled encoders of zstd have a channel, which is of one bubble
	f(ProducerOptions{Linger: time.Second}, 100, 1, 64)
	f(ProducerOptions{BufferBytes: 200_000}, 180, 1, 64, 64) // the rest is encoded while those travel
}

// TestKeyedBurst: of records with keys, too, no more than two requests' worth are taken
// before answers and links have their turn, though batches have room for all.
func TestKeyedBurst(t *testing.T) {
	bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
		p := newProducer(t, b.client(t), ProducerOptions{BatchBytes: 1 << 20})
		rs := make([]Record, 1500)
		for i := range rs {
			rs[i] = Record{Topic: "t", Key: counter(uint64(i)), Value: make([]byte, 1000), Time: time.UnixMilli(1)}
		}
		n, f, err := p.acceptSome(t.Context(), rs, 0, nil, acceptWait)
		f.carry()
		if want := int(2*enough/cost(&rs[0])) + 1; n != want || err != nil {
			t.Fatalf("%d were taken, want %d; %v", n, want, err)
		}
	})
}

// TestKeysTogether has keys scatter the records of one call: each is told of once,
// with the place where it lies, and together with a neighbour that lies behind it.
func TestKeysTogether(t *testing.T) {
	bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
		p := newProducer(t, b.client(t), ProducerOptions{BatchBytes: 4 << 10})
		rs := make([]Record, 3000)
		for i := range rs {
			rs[i] = Record{Topic: "t", Key: counter(uint64(i / 2)), Value: counter(uint64(i)), Time: time.UnixMilli(int64(1 + i/7))}
		}
		calls, told := 0, [3][]string{}
		_, err := p.ProduceAll(t.Context(), rs, func(from, to int, a Ack, err error) {
			calls++
			if err != nil || int(a.Offset) != len(told[a.Partition]) {
				t.Errorf("records %d to %d: %+v, %v", from, to, a, err)
			}
			for _, r := range rs[from:to] {
				told[a.Partition] = append(told[a.Partition], fmt.Sprint(r.Value, r.Time.UnixMilli()))
			}
		})
		if err = errors.Join(err, p.Flush(t.Context())); err != nil || calls > len(rs)/2 {
			t.Fatalf("%d calls, %v", calls, err)
		}
		for i := range told {
			var want, got []string
			for _, r := range rs {
				if PartitionOf(r.Key, 3) == int32(i) {
					want = append(want, fmt.Sprint(r.Value, r.Time.UnixMilli()))
				}
			}
			b.topics["t"].parts[i].each(func(_ wire.Batch, r *wire.Record) { got = append(got, fmt.Sprint(r.Value, r.Time)) })
			if !slices.Equal(got, want) || !slices.Equal(told[i], want) {
				t.Errorf("partition %d has %d records, %d were told of; they are not the %d given", i, len(got), len(told[i]), len(want))
			}
		}
	})
}

// TestScatter has one record of another kind stand among those with keys, at each place of
// a batch: given together they are taken, and lie in the same batches, as given one by one.
func TestScatter(t *testing.T) {
	const parts = 3
	outcome := func(rs []Record, buffer int64, together bool) (text string) {
		bubble(t, map[string]int{"t": parts, "u": parts}, func(t *testing.T, b *fake) {
			p := newProducer(t, b.client(t), ProducerOptions{BatchBytes: 2 << 10, BufferBytes: buffer, Linger: time.Second})
			for _, topic := range []string{"t", "u"} {
				if _, err := p.Produce(t.Context(), Record{Topic: topic, Pinned: true}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				p.topics[topic].sticky = sticky{at: PartitionOf(nil, parts) + 1, begun: true}
			}
			p.topics["t"].batchBytes = 1 << 10 // as after a batch that was too large
			b.net.Stall(fakeAddr, true)
			n, err := 0, error(nil)
			if together {
				n, err = p.TryProduceAll(t.Context(), rs, nil)
			}
			for ; !together && n < len(rs); n++ {
				if err = p.TryProduce(t.Context(), rs[n], nil); err != nil {
					break
				}
			}
			text = fmt.Sprintln(n, err, p.Buffered())
			b.net.Stall(fakeAddr, false)
			if err := p.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, topic := range []string{"t", "u"} {
				for i := range parts {
					b.topics[topic].parts[i].each(func(in wire.Batch, r *wire.Record) {
						text += fmt.Sprintf("%s/%d@%d %x %d\n", topic, i, in.BaseOffset(), r.Key, r.Time)
					})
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
				buffer = int64(at+2)*cost(&rs[0]) - 1
			}
			other(&rs[at])
			if got, want := outcome(rs, buffer, true), outcome(rs, buffer, false); got != want {
				t.Fatalf("%s at %d: together\n%s\none by one\n%s", name, at, got, want)
			}
		}
	}
}
