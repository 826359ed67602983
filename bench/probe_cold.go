package bench

import (
	"context"
	"errors"
	"hash/crc32"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// coldRate is how many bytes a second the limit reads of a cold backlog at most: what
// a broker does by default.
const coldRate = 512 << 20

// probeCold is what reading a cold backlog beside producers cannot do without. It runs
// produce twice, undisturbed and while a file of so many bytes is read from the disk and
// summed; that is sent to nobody. Before, later bytes are written elsewhere: a disk, or the
// host behind it, keeps at hand what it was given last.
func probeCold(ctx context.Context, dir string, bytes, later int64, produce func() (Round, error)) (*Backlog, error) {
	f, err := tempFile(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := fillFile(f, bytes); err != nil {
		return nil, err
	}
	if err := evict(f); err != nil {
		return nil, err
	}
	if _, err := probePaced(ctx, dir, later); err != nil {
		return nil, err
	}
	calm, err := produce()
	if err != nil {
		return nil, err
	}
	b := &Backlog{Cold: true}
	reading, stop := context.WithCancel(ctx)
	var reader sync.WaitGroup
	var readErr error
	reader.Go(func() { readErr = b.readFile(reading, f, bytes) })
	disturbed, err := produce()
	stop()
	reader.Wait()
	b.P99Ratio = ratio(disturbed.P99, calm.P99)
	return b, errors.Join(err, readErr)
}

// readFile reads and sums so many bytes of f at coldRate, or some until ctx ends. Several
// large reads are on their way at once: a busy disk gives each its turn, and one alone
// gets half as much.
func (b *Backlog) readFile(ctx context.Context, f *os.File, bytes int64) error {
	const readers, piece = 4, 4 << 20
	var next, read atomic.Int64
	var errs [readers]error
	var reading sync.WaitGroup
	began := time.Now()
	for i := range readers {
		reading.Go(func() {
			p := make([]byte, piece)
			for at := next.Add(piece) - piece; at < bytes; at = next.Add(piece) - piece {
				pause(ctx, time.Duration(float64(at)/coldRate*float64(time.Second))-time.Since(began))
				n, err := f.ReadAt(p[:min(piece, bytes-at)], at)
				crc32.Checksum(p[:n], castagnoli)
				read.Add(int64(n))
				if errs[i] = err; err != nil || ctx.Err() != nil {
					return
				}
			}
		})
	}
	reading.Wait()
	b.Bytes, b.Seconds = read.Load(), time.Since(began).Seconds()
	b.MBPerSecond = over(float64(b.Bytes)/1e6, b.Seconds)
	return errors.Join(errs[:]...)
}
