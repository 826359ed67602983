//go:build linux

package baseline

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/teralog/teralog/bench/internal/host"
)

// coldRate is how many bytes a second the baseline reads of a cold backlog at most: what
// a broker does by default.
const coldRate = 512 << 20

// A ColdRead is the result of reading a backlog from disk beside producers.
type ColdRead struct {
	Bytes                int64
	Seconds, MBPerSecond float64
	P99Ratio             *float64 // producer latency with the reader over that without
}

// ColdFile returns a file of so many bytes that is not in memory. Behind it, later bytes are
// written elsewhere: a disk, or the host behind it, keeps at hand what it was given last.
// The caller closes it.
func ColdFile(ctx context.Context, dir string, bytes, later int64) (*os.File, error) {
	f, err := tempFile(dir)
	if err != nil {
		return nil, err
	}
	if _, err = fillFile(f, bytes); err == nil {
		err = evict(f)
	}
	if err == nil {
		_, err = Paced(ctx, dir, later)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Cold is what reading a cold backlog beside producers cannot do without. It runs
// produce twice, undisturbed and while so many bytes of a coldFile are read and summed;
// they are sent to nobody.
func Cold(ctx context.Context, f *os.File, bytes int64, produce func() (Round, error)) (*ColdRead, error) {
	calm, err := produce()
	if err != nil {
		return nil, err
	}
	b := new(ColdRead)
	reading, stop := context.WithCancel(ctx)
	var reader sync.WaitGroup
	var readErr error
	reader.Go(func() { readErr = b.readFile(reading, f, bytes) })
	disturbed, err := produce()
	stop()
	reader.Wait()
	if calm.P99 > 0 {
		b.P99Ratio = new(disturbed.P99 / calm.P99)
	}
	return b, errors.Join(err, readErr)
}

// readFile reads and sums so many bytes of f at coldRate, or some until ctx ends. Several
// readers go through a part each: a busy disk gives each its turn, and one alone gets half
// as much.
func (b *ColdRead) readFile(ctx context.Context, f *os.File, bytes int64) error {
	const readers = 4
	var read atomic.Int64
	var errs [readers]error
	var reading sync.WaitGroup
	began := time.Now()
	for i := range int64(readers) {
		reading.Go(func() {
			errs[i] = readPart(f, bytes*i/readers, bytes*(i+1)/readers, func(n int64) bool {
				host.Pause(ctx, time.Duration(float64(read.Add(n))/coldRate*float64(time.Second))-time.Since(began))
				return ctx.Err() == nil
			})
		})
	}
	reading.Wait()
	b.Bytes, b.Seconds = read.Load(), time.Since(began).Seconds()
	b.MBPerSecond = float64(b.Bytes) / 1e6 / b.Seconds
	return errors.Join(errs[:]...)
}

// readPart reads and sums the bytes of file from from to to, exclusive, for as long as more,
// which is told of each piece, returns true. Like a broker it leaves reading ahead to the
// kernel, and no pages behind: new ones cost more than to read them.
func readPart(file *os.File, from, to int64, more func(n int64) bool) error {
	const piece, dropped = 256 << 10, 4 << 20
	f, err := os.Open(fmt.Sprint("/proc/self/fd/", file.Fd())) // each opening is read ahead by itself
	if err != nil {
		return err
	}
	defer f.Close()
	p := make([]byte, piece)
	for at := from; at < to; {
		n, err := f.ReadAt(p[:min(piece-at%piece, to-at)], at)
		if err != nil {
			return err
		}
		crc32.Checksum(p[:n], castagnoli)
		if at += int64(n); at%dropped == 0 {
			unix.Fadvise(int(f.Fd()), at-dropped, dropped, unix.FADV_DONTNEED)
		}
		if !more(int64(n)) {
			break
		}
	}
	return nil
}
