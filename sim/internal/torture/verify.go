package torture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// An ackedRecord is one acknowledged record.
type ackedRecord struct {
	offset wire.Offset
	epoch  wire.Epoch
	time   int64 // of its append, ms
	size   int64
}

// losses knows what was acknowledged since the last start of the broker, which
// is what the next fault can take. The history's lock guards it.
type losses struct {
	acked  map[wire.PartitionID][]ackedRecord
	counts map[wire.PartitionID]int64
	epochs map[wire.PartitionID]wire.Epoch // the last that was weighed
	gone   map[string]int64                // records lost that had been acknowledged, by flush mode
	any    atomic.Bool                     // a fault came that may lose some
}

// note keeps an acknowledgement; see load.
func (o *losses) note(p wire.PartitionID, a client.Ack, size int) {
	o.counts[p]++
	if a.Offset >= 0 && a.Epoch >= o.epochs[p] { // else it was on its way too long to be weighed
		o.acked[p] = append(o.acked[p], ackedRecord{a.Offset, a.Epoch, a.Time, int64(size)})
	}
}

// soFar returns how many records of each partition were acknowledged.
func (o *losses) soFar(h *history) map[wire.PartitionID]int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(o.counts)
}

// An epochStart is the log end at which a leader epoch began.
type epochStart struct {
	topic loadTopic
	id    wire.PartitionID
	end   wire.Offset
	epoch wire.Epoch // that began with this start
	// The numbers just below epoch that the log does not know. A broker that lost
	// power again soon after its start may have acknowledged records under one.
	skipped wire.Epoch
}

// epochStarts asks the leaders for the epochs that began since the last check.
func (t *torture) epochStarts(ctx context.Context) (all []epochStart, err error) {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()
	for _, topic := range t.l.topics {
		for p := range topic.partitions {
			var starts []epochStart
			if late := t.await(ctx, recoverLimit, "a leader's epochs", func() bool {
				starts, err = t.askEpochStarts(ctx, topic, p)
				return err == nil
			}); late != nil {
				return nil, fmt.Errorf("%s/%d: %w", topic.name, p, errors.Join(late, err))
			}
			all = append(all, starts...)
		}
	}
	return all, nil
}

func (t *torture) askEpochStarts(ctx context.Context, topic loadTopic, p int32) (all []epochStart, err error) {
	ds, err := t.admin.DescribeTopics(ctx, topic.name)
	if err != nil {
		return nil, err
	}
	if len(ds) != 1 || len(ds[0].Partitions) != int(topic.partitions) || ds[0].Partitions[p].Code != wire.CodeOK {
		return nil, fmt.Errorf("describe: %+v", ds)
	}
	d := ds[0].Partitions[p]
	conn, err := rpc.Dial(ctx, &net.Dialer{}, t.nodes[d.Leader-1].addr, rpc.DialOptions{Client: "torture"})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	id := wire.PartitionID{Topic: topic.id, Partition: p}
	ask := func(last wire.Epoch) (wire.Offset, wire.Epoch, error) { return askEpochEnd(ctx, conn, id, last) }
	for epoch := d.Epoch; epoch > t.losses.epochs[id]; { // backwards, since elections skip numbers
		f := epochStart{topic: topic, id: id, epoch: epoch}
		if f.end, epoch, err = epochStartOffset(epoch, ask); err != nil {
			return nil, err
		}
		f.skipped = f.epoch - 1 - max(epoch, t.losses.epochs[id])
		all = append(all, f)
	}
	slices.Reverse(all)
	return all, nil
}

// epochStartOffset returns where leader epoch e began, and the epoch before it. Only
// for an epoch that the log has does ask return the exact end. For a skipped number it
// may return the start of a possible loss, beyond which records can have survived.
func epochStartOffset(e wire.Epoch, ask func(last wire.Epoch) (wire.Offset, wire.Epoch, error)) (wire.Offset, wire.Epoch, error) {
	for last := e - 1; ; last-- {
		if end, found, err := ask(last); err != nil || found == last || last == 0 {
			return end, found, err
		}
	}
}

// askEpochEnd fetches beyond the end of epoch last. The leader responds with the offset
// and the epoch up to which its log is sure to match that reader's.
func askEpochEnd(ctx context.Context, conn *rpc.Conn, id wire.PartitionID, last wire.Epoch) (wire.Offset, wire.Epoch, error) {
	req := wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1, Partitions: []wire.FetchPartition{{
		Topic: id.Topic, Partition: id.Partition, Offset: 1 << 60, Epoch: wire.NoEpoch, LastEpoch: last, MaxBytes: 1}}}
	var resp wire.FetchResponse
	buf, err := conn.DoBuf(ctx, &req, &resp)
	if err != nil {
		return 0, 0, err
	}
	buf.Release()
	r := resp.Partitions[0]
	if r.Code != wire.CodeTruncated {
		return 0, 0, fmt.Errorf("a reader beyond the end of epoch %d gets %v", last, r.Code)
	}
	return r.DivergeEnd, r.Diverge, nil
}

// checkLoss compares the acknowledged records that an epoch's leader lacked with what
// the fault and the flush mode allow. The caller holds the history.
func (t *torture) checkLoss(f epochStart, lossy bool) error {
	var count, bytes int64
	first, last := int64(1<<62), int64(0)
	var since []ackedRecord
	for _, r := range t.losses.acked[f.id] {
		switch {
		case r.epoch >= f.epoch:
			since = append(since, r)
		case r.offset >= f.end:
			count++
			bytes += r.size
			first, last = min(first, r.time), max(last, r.time)
		}
	}
	t.losses.acked[f.id], t.losses.epochs[f.id] = since, f.epoch
	t.losses.gone[f.topic.flush] += count
	lossy = lossy && f.topic.flush != "sync"
	switch {
	case count > 0 && !lossy:
		return fmt.Errorf("%s/%d: %d acknowledged records are gone, from offset %d on", f.topic.name, f.id.Partition, count, f.end)
	case f.topic.flush == "interval" && (bytes > tortureFlushBytes || last-first > tortureFlushEvery):
		return fmt.Errorf("%s/%d: %d B of acknowledged records are gone, over %d ms; the bounds are %d B and %d ms",
			f.topic.name, f.id.Partition, bytes, last-first, tortureFlushBytes, tortureFlushEvery)
	}
	for epoch := f.epoch - f.skipped; lossy && epoch <= f.epoch; epoch++ {
		t.h.checker.Apply(&bench.Lossy{Partition: f.id, Keep: f.end, Epoch: epoch})
	}
	return nil
}

// settle lets all that was sent come to an outcome and reads everything back.
func (t *torture) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(settleLimit, time.Duration(t.minutes*float64(time.Minute))))
	defer cancel()
	for _, w := range t.extra {
		w.cancel()
	}
	t.show.Say("%6.1f s reading back", time.Since(t.begun).Seconds())
	var lookUps sync.WaitGroup // they mostly wait for round trips
	defer lookUps.Wait()
	if err := t.l.finish(ctx); err != nil {
		return err
	}
	for _, topic := range t.l.topics {
		for p := range topic.partitions {
			t.show.Bar(fmt.Sprintf("reading back %s/%d", topic.name, p), 1)
			all, err := t.l.drain(ctx, topic, p)
			if err != nil {
				return fmt.Errorf("read back %s/%d: %w", topic.name, p, err)
			}
			t.result.ReadBack += int64(len(all))
			rnd := rand.New(rand.NewPCG(t.seed, t.rnd.Uint64()))
			lookUps.Go(func() {
				if _, err := t.l.lookUps(ctx, topic, p, all, rnd); err != nil {
					t.h.violate("look up times in %s/%d: %v", topic.name, p, err)
				}
			})
		}
	}
	return nil
}

// A Footprint is the resource use of a broker.
type Footprint struct {
	Descriptors int   `json:"descriptors"` // of these, Logs and Sockets
	Logs        int   `json:"logs"`        // files of partitions, open or mapped
	Sockets     int   `json:"sockets"`
	Goroutines  int   `json:"goroutines"`
	Partitions  int   `json:"partitions"`
	Resident    int64 `json:"resident_bytes"`
	Deleted     int   `json:"deleted"` // folders of deleted topics that are still there
}

func (t *torture) footprint(ctx context.Context) (f Footprint, err error) {
	names, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", t.p.PID))
	if err != nil {
		return f, err
	}
	for _, name := range names {
		at, err := os.Readlink(name)
		if err != nil {
			continue // closed meanwhile
		}
		f.Descriptors++
		switch {
		case strings.HasPrefix(at, "socket:"):
			f.Sockets++
		case strings.Contains(at, "/partition-"):
			f.Logs++
		}
	}
	page, err := bench.ReadPage(ctx, t.p.HTTP)
	if err != nil {
		return f, err
	}
	f.Partitions = int(page["teralog_partitions"])
	f.Goroutines, f.Resident = int(page["go_goroutines"]), int64(page["process_resident_memory_bytes"])
	gone, err := filepath.Glob(filepath.Join(t.data(), "deleted", "*"))
	f.Deleted = len(gone)
	return f, err
}

// How much more than at the beginning, when it had empty topics and one client,
// a broker may take that has come to rest. Open log files come on top: those of
// sealed segments stay open, up to a bound of their own. So does a goroutine for
// each partition that was too much for who produced to it.
const (
	restingSockets    = 2
	restingOthers     = 22 // descriptors, of which the journal opens 16 on first use
	restingGoroutines = 16
	restingBytes      = 256 << 20
	socketsPerPeer    = 8 // opened on first use
)

// It is looked at so often, and so many times at most, a minute in all.
const (
	restEvery = 200 * time.Millisecond
	restLooks = 300
)

// exceeds says what of a footprint is more than it may be; "" if nothing is.
func (f Footprint) exceeds(before Footprint) string {
	var what []string
	more := func(name string, now, most int64) {
		if now > most {
			what = append(what, fmt.Sprintf("%d %s, at most %d", now, name, most))
		}
	}
	more("sockets", int64(f.Sockets), int64(before.Sockets+restingSockets))
	more("other descriptors", int64(f.Descriptors-f.Sockets-f.Logs), int64(before.Descriptors-before.Sockets-before.Logs+restingOthers))
	more("goroutines", int64(f.Goroutines), int64(before.Goroutines+restingGoroutines+f.Partitions))
	more("bytes resident", f.Resident, before.Resident+restingBytes)
	more("folders of deleted topics", int64(f.Deleted), 0)
	return strings.Join(what, "; ")
}

// awaitIdle waits until the first broker's resource use is back at its idle level.
func (t *torture) awaitIdle(ctx context.Context) error {
	t.l.abort()
	t.node = t.nodes[0]
	before, peers := t.result.Before, (len(t.nodes)-1)*socketsPerPeer
	before.Sockets, before.Descriptors, before.Goroutines = before.Sockets+peers, before.Descriptors+peers, before.Goroutines+2*peers
	exceeds := "no sample available"
	for range restLooks {
		now, err := t.footprint(ctx)
		if err != nil {
			return err
		}
		t.result.After = now
		if exceeds = now.exceeds(before); exceeds == "" {
			return nil
		}
		if !task.Sleep(ctx, restEvery) {
			return ctx.Err()
		}
	}
	p := t.p
	t.p = nil
	p.Signal(syscall.SIGQUIT) // its last words are what its goroutines do
	<-p.Exited
	return fmt.Errorf("the broker does not become idle: %s", exceeds)
}

// verify checks the history, the brokers' logs and their files.
func (t *torture) verify() error {
	counts, errs := t.h.finish()
	t.result.Anomalies = counts
	t.show.Bar("verifying the files", 1)
	errs = append(errs, t.checkLogs(""))
	if t.clustered() {
		errs = append(errs, t.compareReplicas())
	}
	for _, n := range t.nodes {
		errs = append(errs, n.verifyFiles())
	}
	return errors.Join(errs...)
}
