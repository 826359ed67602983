//go:build linux

package suite

import (
	"context"
	"fmt"
	"time"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/internal/text/units"
)

// baselines returns all cases in the order of the report.
func baselines() []baselineCase {
	var all []baselineCase
	for _, add := range [][]baselineCase{streamBaselines(), produceBaselines(), replicatedBaselines(), consumeBaselines(), syncBaselines(), diskBaselines(), processorBaselines()} {
		all = append(all, add...)
	}
	return all
}

func scaled(bytes, scale float64) int64 { return int64(bytes * scale) }

func streamBaselines() (all []baselineCase) {
	for _, one := range []struct{ write, lowat int }{{16 << 10, 0}, {64 << 10, 0}, {256 << 10, 0}, {1 << 20, 0}, {1 << 20, 256 << 10}} {
		name := fmt.Sprintf("writes of %s", sized(one.write))
		if one.lowat > 0 {
			name += ", RCVLOWAT " + sized(one.lowat)
		}
		all = append(all, baselineCase{group: "loopback TCP", name: name, numbers: rate, run: func(ctx context.Context, _ string, scale float64) (baseline.Round, error) {
			return baseline.Stream(ctx, one.write, one.lowat, scaled(8e8, scale))
		}})
	}
	return all
}

func sized(n int) string { return units.FormatSize(int64(n)) }

// A shape of produce: 16KiB x 16 are 16 batches of 16 KiB in flight.
type produceShape struct{ batch, window int }

func (s produceShape) String() string { return fmt.Sprintf("%s x %d", sized(s.batch), s.window) }

var produceShapes = []produceShape{{16 << 10, 16}, {64 << 10, 8}, {1 << 20, 3}}

// produceBaselines are receiving with CRC and one pwrite a read: first of ready
// batches, then of batches that the client builds record by record.
func produceBaselines() (all []baselineCase) {
	const bytes = 6e8
	add := func(s produceShape, record int, recycled bool) {
		one := baselineCase{group: "receive, verify, one pwrite per read", numbers: rate, newBytes: 1.1 * bytes}
		one.name = s.String()
		switch {
		case record > 0:
			one.name += fmt.Sprintf(", records of %s", sized(record))
		case recycled:
			one.name += ", same pages"
			one.newBytes = 0
		}
		t := baseline.Task{Batch: s.batch, Record: record, Window: s.window, Conns: 1, Recycled: recycled}
		one.run = func(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
			t.Dir, t.Bytes = dir, scaled(bytes, scale)
			return baseline.RunProduce(ctx, "produce server", t)
		}
		all = append(all, one)
	}
	for _, s := range produceShapes {
		add(s, 0, false)
	}
	for _, s := range produceShapes {
		add(s, 0, true)
	}
	for _, record := range []int{100, 1 << 10} {
		for _, s := range produceShapes {
			add(s, record, false)
		}
	}
	return all
}

func replicatedBaselines() (all []baselineCase) {
	const bytes = 3e8
	s := produceShape{64 << 10, 24}
	for _, record := range []int{100, 1 << 10} {
		all = append(all, baselineCase{group: "three copies", name: fmt.Sprintf("%v, records of %s", s, sized(record)), numbers: rate, newBytes: 3.4 * bytes,
			run: func(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
				return baseline.ThreeCopies(ctx, baseline.Task{Dir: dir, Batch: s.batch, Record: record, Window: s.window / 3, Files: 4, Bytes: scaled(bytes, scale)})
			}})
	}
	return all
}

func consumeBaselines() (all []baselineCase) {
	add := func(name, server string, t baseline.Task, bytes float64) {
		all = append(all, baselineCase{group: "cached file to a socket", name: name, numbers: rate, run: func(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
			t.Dir, t.Bytes = dir, scaled(bytes, scale)
			return baseline.RunConsume(ctx, server, t)
		}})
	}
	servers := []struct{ name, side string }{{"sendfile", "consume server"}, {"pread, write", "consume server, copying"}}
	for _, fetch := range []int{64 << 10, 1 << 20} {
		for _, s := range servers {
			add(fmt.Sprintf("%s, %s", s.name, sized(fetch)), s.side, baseline.Task{Batch: fetch, Record: 100, Conns: 1, Unchecked: true}, 1.5e9)
		}
	}
	for _, record := range []int{100, 1 << 10} {
		for _, s := range servers {
			add(fmt.Sprintf("%s, 1MiB, records of %s", s.name, sized(record)), s.side, baseline.Task{Batch: 1 << 20, Record: record, Conns: 1}, 1.5e9)
		}
	}
	add("sendfile, 1MiB, records of 100, 10 readers", "consume server", baseline.Task{Batch: 1 << 20, Record: 100, Conns: 10}, 1.5e9)
	return all
}

func syncBaselines() (all []baselineCase) {
	for _, one := range []struct{ size, n int }{{4 << 10, 600}, {64 << 10, 600}, {1 << 20, 200}} {
		all = append(all, baselineCase{group: "fdatasync", name: fmt.Sprintf("append of %s", sized(one.size)), numbers: quantile, run: func(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
			return baseline.Sync(ctx, dir, one.size, max(1, int(float64(one.n)*scale)))
		}})
	}
	const bytes = 2e8
	for _, s := range produceShapes {
		all = append(all, baselineCase{group: "fdatasync", name: fmt.Sprintf("receive, check, pwrite, %v", s), numbers: rate, newBytes: bytes, run: func(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
			return baseline.SyncProduce(ctx, dir, s.batch, 100, s.window, 1, scaled(bytes, scale))
		}})
	}
	return all
}

func diskBaselines() []baselineCase {
	const written, reread = 2 << 30, 1 << 30
	return []baselineCase{{group: "disk", name: "buffered, write-back each 16MiB", numbers: rate, newBytes: written, run: func(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
		return baseline.Paced(ctx, dir, scaled(written, scale))
	}}, {group: "disk", name: "fdatasync, drop, read and CRC", numbers: rate, newBytes: reread, run: func(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
		return baseline.Reread(ctx, dir, scaled(reread, scale))
	}}}
}

func processorBaselines() []baselineCase {
	return []baselineCase{{group: "processor", name: "CRC-32C of 64KiB, cached", numbers: rate, run: func(ctx context.Context, _ string, scale float64) (baseline.Round, error) {
		return baseline.CRC(ctx, true, scaled(8e9, scale))
	}}, {group: "processor", name: "CRC-32C from memory", numbers: rate, run: func(ctx context.Context, _ string, scale float64) (baseline.Round, error) {
		return baseline.CRC(ctx, false, scaled(2e9, scale))
	}}, {group: "processor", name: "hand-off to a goroutine and back", numbers: median, run: func(ctx context.Context, _ string, scale float64) (baseline.Round, error) {
		return baseline.HandOff(ctx, int(scaled(1e6, scale)))
	}}, {group: "processor", name: "longest pause of a busy thread", numbers: longest, run: func(ctx context.Context, _ string, scale float64) (baseline.Round, error) {
		return baseline.Pauses(ctx, time.Duration(scaled(2e9, scale)))
	}}, {group: "processor", name: "round trip of 100 bytes", numbers: quantile, run: func(ctx context.Context, _ string, scale float64) (baseline.Round, error) {
		return baseline.Ping(ctx, 100, int(scaled(20_000, scale)))
	}}}
}
