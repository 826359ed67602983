//go:build linux

package baseline

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"golang.org/x/sys/unix"
)

// What produce cannot do without. Client: build each batch, send it. Server:
// receive in large reads, check every batch, one pwrite and one acknowledgement
// a read. In the synced form the acknowledgement waits for an fdatasync, and
// reads go on meanwhile.

// Produce moves so many bytes in batches of at most batch bytes over conns
// connections, window of them in flight on each. The client builds them of
// records of record bytes; if record is 0 it sends a ready one again and again.
// The server writes a new file for each connection, and if flush is not 0 brings
// that to disk behind the acknowledgements, as often as so many bytes are new or a
// second has passed. P50 and P99 are those of the acknowledgements.
func Produce(ctx context.Context, dir string, batch, record, window, conns int, flush, moved int64) (Round, error) {
	return RunProduce(ctx, "produce server", Task{Dir: dir, Batch: batch, Record: record, Window: window, Conns: conns, Flush: flush, Bytes: moved})
}

// SyncProduce is the same with one file for all connections, and
// acknowledgements only of what is on disk.
func SyncProduce(ctx context.Context, dir string, batch, record, window, conns int, moved int64) (Round, error) {
	return RunProduce(ctx, "produce server, synced", Task{Dir: dir, Batch: batch, Record: record, Window: window, Conns: conns, Bytes: moved})
}

func RunProduce(ctx context.Context, server string, t Task) (Round, error) {
	return pairRound(ctx, server, "produce client", t)
}

// A sink is a file that several connections append to.
type sink struct {
	f     *os.File
	end   atomic.Int64
	ring  int64         // > 0: it is overwritten from the front once it is so long
	flush int64         // > 0: so many new bytes are brought to disk, or those of a second
	much  chan struct{} // there are so many
}

func newSink(t Task) (*sink, error) {
	f, err := tempFile(t.Dir)
	if err != nil {
		return nil, err
	}
	k := &sink{f: f, flush: t.Flush, much: make(chan struct{}, 1)}
	if err = Reserve(f, t.perConn()+sendChunk+int64(t.Batch)); err == nil && t.Recycled {
		k.ring = min(recycledBytes, t.Bytes)
		_, err = fillFile(f, k.ring)
	}
	return k, err
}

// openSinks returns n sinks that are flushed in the background until stop.
func openSinks(t Task, n int) (sinks []*sink, stop func() error, err error) {
	sinks = make([]*sink, n)
	for i := range sinks {
		if sinks[i], err = newSink(t); err != nil {
			return nil, nil, err
		}
	}
	done, flushed := make(chan struct{}), make(chan []error)
	go func() { flushed <- task.Parallel(n, func(i int) error { return sinks[i].flushBehind(done) }) }()
	return sinks, func() error {
		close(done)
		return errors.Join(<-flushed...)
	}, nil
}

func (k *sink) append(p []byte) error {
	n := int64(len(p))
	at := k.end.Add(n) - n
	if k.ring > 0 {
		at %= k.ring
	}
	_, err := k.f.WriteAt(p, at)
	return err
}

// answered has the file flushed if the last n bytes have made that due. Before their
// answer, who is woken for it would take the processor from that.
func (k *sink) answered(n int) {
	if end := k.end.Load(); k.flush > 0 && end/k.flush > (end-int64(n))/k.flush {
		task.Signal(k.much)
	}
}

// flushBehind brings the file to disk, behind the answers, until done, if that is to
// be.
func (k *sink) flushBehind(done <-chan struct{}) error {
	if k.flush == 0 {
		return nil
	}
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-k.much:
		case <-second.C:
		}
		if err := fdatasync(k.f); err != nil {
			return err
		}
	}
}

// Reserve gives f its blocks before the clock starts, if the file system can,
// which leaves an eighth less to do for each write.
func Reserve(f *os.File, bytes int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, bytes)
	if err == unix.EOPNOTSUPP {
		return nil
	}
	return os.NewSyscallError("fallocate", err)
}

// recycledBytes is the length of a file that is written over and over, at
// most. Batches do not divide it, so the last may reach behind its end.
const recycledBytes = 128 << 20

const readChunk = 256 << 10 // of small batches: fits the second-level cache, and so does what is made of it

func produceServer(t Task, ready func(string)) (measure, error) {
	sinks, stopFlushing, err := openSinks(t, t.Conns)
	if err != nil {
		return measure{}, err
	}
	socks, err := listen(t.Conns, ready)
	if err != nil {
		return measure{}, err
	}
	g := &gauge{warm: t.WarmUp()}
	checkers := make([]checker, t.Conns)
	err = each(socks, func(i int, s *sock) error {
		var ack [8]byte
		return receiveBatches(s, &checkers[i], t.Batch, func(whole []byte) error {
			if err := sinks[i].append(whole); err != nil {
				return err
			}
			g.add(len(whole))
			binary.LittleEndian.PutUint64(ack[:], uint64(checkers[i].batches))
			defer sinks[i].answered(len(whole))
			return s.write(ack[:], false)
		})
	})
	m := g.stop().with(checkers...)
	return m, errors.Join(err, stopFlushing())
}

// receiveBatches reads batches of about the given length to the end of the
// stream and gives keep the whole and checked ones of each read.
func receiveBatches(s *sock, c *checker, batch int, keep func(whole []byte) error) error {
	buf := make([]byte, max(readChunk, batch+4<<10))
	end, need := 0, 0
	for {
		p := buf[end:]
		if need > readChunk/2 {
			// A large batch is read to its end, and the next one's header: then
			// only that has to be moved to the front.
			p = buf[end:min(len(buf), need+batchHeader)]
		}
		n, err := s.read(p, need-end)
		if err != nil {
			return endOfStream(err, end)
		}
		end += n
		whole, next, err := c.whole(buf[:end])
		if err != nil {
			return err
		}
		if need = next; need > len(buf) {
			buf = append(buf, make([]byte, need+batchHeader-len(buf))...)
		}
		if whole == 0 {
			continue
		}
		if err := keep(buf[:whole]); err != nil {
			return err
		}
		end = copy(buf, buf[whole:end])
	}
}

// A synced produce server appends all connections to one file, and one
// goroutine syncs it again and again: each sync covers what was written before
// it began, and is followed by the acknowledgements.
func syncProduceServer(t Task, ready func(string)) (measure, error) {
	f, err := tempFile(t.Dir)
	if err != nil {
		return measure{}, err
	}
	k := &sink{f: f}
	socks, err := listen(t.Conns, ready)
	if err != nil {
		return measure{}, err
	}
	g := &gauge{warm: t.WarmUp()}
	checkers := make([]checker, t.Conns)
	written := make([]atomic.Int64, t.Conns)
	dirty := make(chan struct{}, 1)
	synced := make(chan error, 1)
	go func() { synced <- syncAll(f, socks, written, dirty) }()
	err = each(socks, func(i int, s *sock) error {
		return receiveBatches(s, &checkers[i], t.Batch, func(whole []byte) error {
			if err := k.append(whole); err != nil {
				return err
			}
			g.add(len(whole))
			written[i].Store(checkers[i].batches)
			task.Signal(dirty)
			return nil
		})
	})
	m := g.stop().with(checkers...)
	close(dirty)
	return m, errors.Join(err, <-synced)
}

func syncAll(f *os.File, socks []*sock, written []atomic.Int64, dirty <-chan struct{}) error {
	acked := make([]int64, len(socks))
	upTo := make([]int64, len(socks))
	var ack [8]byte
	for range dirty {
		for i := range socks {
			upTo[i] = written[i].Load()
		}
		if err := fdatasync(f); err != nil {
			return err
		}
		for i, s := range socks {
			if upTo[i] == acked[i] {
				continue
			}
			binary.LittleEndian.PutUint64(ack[:], uint64(upTo[i]))
			if err := s.write(ack[:], false); err != nil {
				s.conn.Close()
				return err
			}
			acked[i] = upTo[i]
		}
	}
	return nil
}
