//go:build linux

package baseline

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/mem"
)

func produceClient(t Task, _ func(string)) (measure, error) {
	socks, err := t.dialServers()
	if err != nil {
		return measure{}, err
	}
	g := &gauge{warm: t.WarmUp()}
	var acks mem.Hist
	var total atomic.Int64
	var sum atomic.Uint64
	err = each(socks, func(_ int, s *sock) error {
		c := newProducing(t, s, g, &acks)
		err := c.run(t.perConn())
		total.Add(c.acked)
		sum.Add(c.sum)
		return err
	})
	m := g.stop()
	m.Batches, m.Sum = total.Load(), sum.Load()
	m.P50, m.P99 = quantiles(&acks)
	m.P999 = float64(acks.Quantile(0.999)) / 1e3
	return m, err
}

func (t Task) dialServers() (socks []*sock, err error) {
	if len(t.Servers) == 0 {
		return dial(t.Conns, t.Addr)
	}
	for _, addr := range t.Servers {
		s, err := dial(1, addr)
		if err != nil {
			return nil, err
		}
		socks = append(socks, s...)
	}
	return socks, nil
}

// sendChunk is how many bytes of small batches a client sends at once, if the
// window has room for them.
const sendChunk = 64 << 10

// sendBurst is the same for a client at a rate: a producer's largest request.
const sendBurst = 4 << 20

// A producing is one connection of a client.
type producing struct {
	s      *sock
	g      *gauge
	acks   *mem.Hist
	buf    []byte
	in     [512]byte
	batch  int
	value  []byte // nil: one batch is built, and sent again and again
	ready  []byte // that batch
	rate   int64  // bytes a second; 0: as many as go
	linger time.Duration
	begun  time.Time
	warm   int64       // so many batches are not timed
	sentAt []time.Time // of the batches in flight, by number modulo the window; at a rate, when they were due
	sent   int64
	acked  int64
	sum    uint64
}

func newProducing(t Task, s *sock, g *gauge, acks *mem.Hist) *producing {
	p := &producing{s: s, g: g, acks: acks, batch: t.Batch, rate: t.Rate, linger: t.Linger, begun: time.Now(), sentAt: make([]time.Time, t.Window)}
	p.warm = t.WarmUp() / int64(t.Conns*t.Batch)
	p.buf = make([]byte, max(t.Batch, sendChunk))
	if t.Rate > 0 {
		p.buf = make([]byte, max(t.Batch, sendBurst))
	}
	if t.Record > 0 {
		p.value = SampleValue(t.Record)
	} else {
		p.ready = BuildBatch(make([]byte, t.Batch), SampleValue(100))
	}
	return p
}

// run sends batches of left bytes in all, as many at once as the window allows and
// are due, and waits for the acknowledgements.
func (p *producing) run(left int64) error {
	for left > 0 || p.acked < p.sent {
		free := len(p.sentAt) - int(p.sent-p.acked)
		early := p.early()
		if left > 0 && early > 0 && p.acked == p.sent {
			host.Pause(context.Background(), early)
			continue
		}
		if left <= 0 || free == 0 || early > 0 {
			if err := p.await(); err != nil {
				return err
			}
			continue
		}
		n, err := p.send(min(free, int(left/int64(p.batch))+1))
		if err != nil {
			return err
		}
		left -= int64(n)
	}
	return nil
}

// due returns when the next batch is: in bursts, as the records of a load are.
func (p *producing) due() time.Time {
	if p.rate == 0 {
		return time.Now()
	}
	return p.begun.Add(time.Duration(float64(p.sent*int64(p.batch)) / float64(p.rate) * float64(time.Second)).Truncate(time.Millisecond))
}

// early returns how long it is until that batch is to be sent; 0: now.
func (p *producing) early() time.Duration {
	if p.rate == 0 {
		return 0
	}
	return max(time.Until(p.due())+p.linger, 0)
}

// send builds up to free batches, as many as fit the buffer, and sends them.
func (p *producing) send(free int) (n int, err error) {
	out := p.buf[:0]
	for ; free > 0 && cap(out)-len(out) >= p.batch && p.early() == 0; free-- {
		b := p.ready
		if b == nil {
			b = BuildBatch(out[len(out):len(out)+p.batch], p.value)
			out = out[:len(out)+len(b)]
		} else {
			out = append(out, b...)
		}
		p.sum += uint64(binary.LittleEndian.Uint32(b[4:]))
		p.sentAt[p.sent%int64(len(p.sentAt))] = p.due()
		p.sent++
	}
	p.g.add(len(out))
	return len(out), p.s.write(out, false)
}

// await takes the acknowledgements that have arrived, at least one.
func (p *producing) await() error {
	upTo, err := p.s.readAck(&p.in)
	if err != nil {
		return fmt.Errorf("acknowledgement: %w", err)
	}
	if upTo < p.acked || upTo > p.sent {
		return fmt.Errorf("batch %d acknowledged, %d were sent and %d acknowledged before", upTo, p.sent, p.acked)
	}
	now := time.Now()
	for ; p.acked < upTo; p.acked++ {
		if p.acked >= p.warm {
			p.acks.Record(now.Sub(p.sentAt[p.acked%int64(len(p.sentAt))]).Nanoseconds())
		}
	}
	return nil
}

// readAck waits for acknowledgements and returns the last.
func (s *sock) readAck(in *[512]byte) (int64, error) {
	n, err := s.read(in[:], 0)
	for n%8 != 0 && err == nil {
		var more int
		more, err = s.read(in[n:(n+7)/8*8], 0)
		n += more
	}
	if err != nil {
		return 0, err
	}
	return int64(binary.LittleEndian.Uint64(in[n-8:])), nil
}
