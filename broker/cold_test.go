package broker

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A coldRig is a broker in a synctest bubble with two data directories on a disk
// that keeps its cache, and a topic whose partitions have two sealed segments each.
type coldRig struct {
	*live
	t       *testing.T
	fs      *vfs.MemFS
	network *rpc.MemNet
	id      wire.TopicID
	dirs    []string // of each partition
}

const coldPartitions = 6

func coldBubble(t *testing.T, f func(r *coldRig), set ...func(*Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &coldRig{t: t, fs: vfs.NewMemFS(1), network: rpc.NewMemNet()}
		r.fs.KeepCache()
		r.live = run(t, single(r.fs, "data,other", r.network, set...))
		defer func() {
			r.fs.BeforeOp(nil)
			if err := r.stop(); err != nil {
				t.Error(err)
			}
		}()
		c := r.dial()
		defer c.Close()
		r.id = createOn(t, c, "t", coldPartitions, wire.Setting{Key: "segment.bytes", Value: "1MiB"})
		for p := range int32(coldPartitions) {
			for range 23 { // ten fit a segment
				sendOn(t, c, batchOf(t, wire.BuilderOptions{Topic: r.id, Partition: p}, strings.Repeat("v", 100_000)))
			}
			at, err := r.b.Set().Leader(wire.PartitionID{Topic: r.id, Partition: p})
			if err != nil {
				t.Fatal(err)
			}
			r.dirs = append(r.dirs, at.Dir().Path())
		}
		time.Sleep(3 * time.Second) // flushed
		f(r)
	})
}

func (r *coldRig) dial() *rpc.Conn { return dial(r.t, r.network, "broker:1") }

func (r *coldRig) folder(p int32) string {
	return fmt.Sprintf("%s/topics/t/partition-%04d/", r.dirs[p], p)
}

func (r *coldRig) file(p int32, base wire.Offset) string {
	return fmt.Sprintf("%s%020d.log", r.folder(p), base)
}

// forget has the sealed segments of a partition leave memory.
func (r *coldRig) forget(p int32) {
	r.t.Helper()
	for _, base := range []wire.Offset{0, 10} {
		f, err := r.fs.Open(r.file(p, base), vfs.Read)
		if err != nil {
			r.t.Fatal(err)
		}
		f.DropCache(0, 0)
		f.Close()
	}
}

// fetch reads from a partition.
func (r *coldRig) fetch(c *rpc.Conn, p int32, at wire.Offset, plain bool) wire.FetchResult {
	r.t.Helper()
	req := fetchOf(r.id, p, at)
	req.Plain, req.MaxBytes = plain, 1<<20
	var resp wire.FetchResponse
	buf, err := c.DoBuf(context.Background(), req, &resp)
	if err != nil {
		r.t.Fatalf("fetch of partition %d: %v", p, err)
	}
	defer buf.Release()
	return resp.Partitions[0]
}

// TestColdReadStalls: while a disk delivers nothing of what is not in memory,
// those who ask for it wait and nobody else does: neither who produces, on their
// own connection even, nor who reads what is in memory, nor a fetch that was
// parked, nor who reads from another disk.
func TestColdReadStalls(t *testing.T) {
	coldBubble(t, func(r *coldRig) {
		warm, other := int32(-1), int32(-1)
		for p := range int32(coldPartitions) {
			switch {
			case p == 0:
			case r.dirs[p] == r.dirs[0]:
				warm = p
			default:
				other = p
			}
		}
		if warm < 0 || other < 0 {
			t.Fatalf("partitions lie in %q", r.dirs)
		}
		reader := r.dial()
		r.fetch(reader, warm, 0, false) // which maps its index
		reader.Close()
		r.forget(0)
		r.forget(other)
		open, stalled := make(chan struct{}), new(atomic.Int32)
		defer func() {
			if t.Failed() {
				close(open)
			}
		}()
		r.fs.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpRead && op.Cold && strings.HasPrefix(op.Name, r.folder(0)) {
				stalled.Add(1)
				<-open
			}
			return nil
		})
		cold, hot, parked := r.dial(), r.dial(), r.dial()
		defer cold.Close()
		defer hot.Close()
		defer parked.Close()
		var waiting []<-chan error
		for range defaultReadWorkers { // what lies in the newest sealed segment is known without the disk, what lies before is not
			waiting = append(waiting, goOn(cold, fetchOf(r.id, 0, 11), new(wire.FetchResponse)), goOn(cold, fetchOf(r.id, 0, 1), new(wire.FetchResponse)))
		}
		tail := fetchOf(r.id, warm, 23)
		tail.MaxWaitMillis, tail.MinBytes = 60_000, 1
		woken := goOn(parked, tail, new(wire.FetchResponse))
		synctest.Wait()
		if n := stalled.Load(); n != defaultReadWorkers {
			t.Fatalf("%d reads wait for the disk, want %d", n, defaultReadWorkers)
		}

		began := time.Now()
		batch := func(p int32) wire.Batch { return batchOf(t, wire.BuilderOptions{Topic: r.id, Partition: p}, "new") }
		for _, c := range []*rpc.Conn{hot, cold} {
			for _, p := range []int32{0, warm, other} {
				if res := sendOn(t, c, batch(p))[0]; res.Code != wire.CodeOK {
					t.Fatalf("produce to partition %d: %v", p, res.Code)
				}
			}
			for _, plain := range []bool{false, true} {
				if res := r.fetch(c, warm, 0, plain); res.Code != wire.CodeOK || res.Bytes == 0 {
					t.Fatalf("what is in memory: %+v", res)
				}
				if res := r.fetch(c, 0, 22, plain); res.Code != wire.CodeOK || res.Bytes == 0 {
					t.Fatalf("the newest of the partition whose old records do not come: %+v", res)
				}
				if res := r.fetch(c, other, 0, plain); res.Code != wire.CodeOK || res.Bytes == 0 {
					t.Fatalf("another disk: %+v", res)
				}
			}
		}
		if err := <-woken; err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("that took %v", took)
		}
		if t.Failed() {
			return
		}
		close(open)
		for _, done := range waiting {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

// TestCatchUpPace reads what is on the disk only, with and without somebody who
// produces, and looks at the clock.
func TestCatchUpPace(t *testing.T) {
	coldBubble(t, func(r *coldRig) {
		c := r.dial()
		defer c.Close()
		read := func() (bytes int64, took time.Duration) {
			began := time.Now()
			for p := range int32(coldPartitions) {
				r.forget(p)
				for at := wire.Offset(0); at < 10; {
					res := r.fetch(c, p, at, false)
					bytes += int64(res.Bytes)
					at = res.Next
				}
			}
			return bytes, time.Since(began)
		}
		read() // each throttle notices the records produced so far
		time.Sleep(time.Minute)
		if _, took := read(); took > 0 {
			t.Errorf("with nobody to spare it took %v", took)
		}
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			other := r.dial()
			defer other.Close()
			for ctx.Err() == nil {
				sendOn(t, other, batchOf(t, wire.BuilderOptions{Topic: r.id}, "v"))
				time.Sleep(50 * time.Millisecond)
			}
		}()
		synctest.Wait()
		read() // two passes use up the bursts
		read()
		bytes, took := read()
		off := manageapi.AlterSettingsRequest{Set: map[string]string{"catchup-rate": "0"}}
		if err := c.Do(ctx, manageapi.Request(manageapi.AlterSettings, off), new(wire.ManageResponse)); err != nil {
			t.Error(err)
		} else if _, took := read(); took > 0 {
			t.Errorf("after the throttle was lifted it took %v", took)
		}
		stop()
		<-ended
		if want := time.Duration(bytes/2) * time.Second / (1 << 20); took < want*3/4 || took > want*5/4 {
			t.Errorf("%d bytes at 1 MiB a second from each disk took %v", bytes, took)
		}
	}, func(c *Config) { c.CatchUpRate = 1 << 20 })
}

// TestDamageShows: damage that a reader meets is in /recovery, in the metrics and,
// once, among the events.
func TestDamageShows(t *testing.T) {
	coldBubble(t, func(r *coldRig) {
		c := r.dial()
		defer c.Close()
		page := func() monitor.Recovery {
			return asked[monitor.Recovery](t, r.b, "/recovery")
		}
		if p := page(); p.Damaged != 0 || len(p.Scrubs) != 2 || p.Scrubs[0].Rate != DefaultConfig().ScrubRate {
			t.Fatalf("before: %+v", p)
		}
		r.forget(3)
		if err := r.fs.FlipBit(r.file(3, 0), 350_000, 1); err != nil { // of the batch at offset 3
			t.Fatal(err)
		}
		if res := r.fetch(c, 3, 3, false); res.Code != wire.CodeCorrupt || res.CorruptFrom != 3 || res.CorruptTo != 4 {
			t.Fatalf("%+v", res)
		}
		if p, want := page(), "{t 3 {3 4}}"; p.Damaged != 1 || fmt.Sprint(p.Damage[0]) != want {
			t.Fatalf("%+v, want %+v", p, want)
		}
		var text bytes.Buffer
		r.b.writeMetrics(&text)
		if !strings.Contains(text.String(), "\nteralog_damaged_ranges 1\n") || !strings.Contains(text.String(), `teralog_cold_read_bytes_total{dir="`) {
			t.Errorf("metrics: %s", text.String())
		}
		time.Sleep(time.Hour) // the janitor, and passes of the scrub, come by
		events, _, _ := r.b.events.After(0, events.Capacity)
		n := 0
		for _, e := range events {
			if strings.Contains(e.JSON, "damage_found") {
				n++
				if !strings.Contains(e.JSON, `"part":3,"from":3,"to":4`) {
					t.Error(e.JSON)
				}
			}
		}
		if n != 1 {
			t.Errorf("%d events of damage", n)
		}
		if s := page().Scrubs; s[0].Passes+s[1].Passes != 2 || s[0].Ended == 0 {
			t.Errorf("scrubs: %+v", s)
		}
	})
}
