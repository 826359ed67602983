package torture

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/internal/faultfs"
	"github.com/teralog/teralog/wire"
)

// A fault is one kind of failure. inject returns once the brokers have recovered.
type fault struct {
	kind      string
	perMinute float64
	logs      string // the error that brokers may log because of it, if any
	inject    func(*torture, context.Context) error
}

var singleFaults = []*fault{
	{"kill", 6, "", (*torture).killBroker},
	{"pause", 2, "", (*torture).pauseBroker},
	{"full disk", 0.5, logDiskFull, (*torture).fillDisk},
	{"failed fsync", 0.3, logPossibleLoss, (*torture).failFsync},
	{"power cut", 0.5, logPossibleLoss, (*torture).cutPower},
}

// selectFaults parses the value of --faults.
func selectFaults(list string, from []*fault) (selected []*fault, err error) {
	names, known := strings.Split(list, ","), []string{"all"}
	if slices.Contains(from, lastingFaults[0]) {
		known = append(known, "lasting")
	}
	for _, f := range from {
		inGroup := slices.Contains(names, "all") || slices.Contains(names, "lasting") && slices.Contains(lastingFaults, f)
		name := strings.ReplaceAll(f.kind, " ", "-")
		if known = append(known, name); inGroup || slices.Contains(names, name) {
			selected = append(selected, f)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown fault %q; with this number of nodes and sites, choose from %s", name, strings.Join(known, ", "))
		}
	}
	return selected, nil
}

// A scheduledFault is due at a time into the run, or when the previous one ends.
type scheduledFault struct {
	at time.Duration
	by *fault
}

// schedule shuffles the faults and spreads them over the run.
func (t *torture) schedule() []scheduledFault {
	var all []scheduledFault
	for _, n := range t.faults() {
		for range max(1, int(math.Ceil(n.perMinute*t.minutes-1e-9))) { // 0.3 is a little more than it should be
			all = append(all, scheduledFault{by: n})
		}
	}
	t.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	share := t.minutes * float64(time.Minute) / float64(len(all))
	for i := range all {
		all[i].at = time.Duration((float64(i) + t.rnd.Float64()) * share)
	}
	return all
}

func (t *torture) inject(ctx context.Context, by *fault) error {
	begun := time.Now()
	if t.clustered() {
		t.node = t.nodes[t.rnd.IntN(len(t.nodes))]
	}
	err := by.inject(t, ctx)
	if err == nil {
		err = errors.Join(t.awaitWorkloads(ctx), t.checkLogs(by.logs))
	}
	if err != nil {
		return fmt.Errorf("%s after %.1f s: %w", by.kind, time.Since(t.begun).Seconds(), err)
	}
	t.result.Faults[by.kind]++
	t.result.Longest[by.kind] = max(t.result.Longest[by.kind], time.Since(begun).Seconds())
	return nil
}

// upTo draws a time below d.
func (t *torture) upTo(d time.Duration) time.Duration { return time.Duration(t.rnd.Int64N(int64(d))) }

// killBroker ends the broker with SIGKILL, and sometimes the next one while it
// starts.
func (t *torture) killBroker(ctx context.Context) error {
	if err := t.p.kill(); err != nil {
		return err
	}
	if t.rnd.IntN(5) == 0 {
		if err := t.launch(); err != nil {
			return err
		}
		time.Sleep(t.upTo(200 * time.Millisecond))
		if err := t.p.kill(); err != nil {
			return err
		}
		t.result.Faults["kill"]++
	}
	return t.restart(ctx)
}

// pauseBroker stops the broker's process and lets it go on.
func (t *torture) pauseBroker(ctx context.Context) error {
	longest := min(3*time.Second, time.Duration(t.minutes*6*float64(time.Second))) // a short run has short ones
	if err := t.p.Suspend(); err != nil {
		return err
	}
	time.Sleep(200*time.Millisecond + t.upTo(max(longest-200*time.Millisecond, 1)))
	if err := t.p.Resume(); err != nil {
		return err
	}
	return t.awaitWrites(ctx)
}

// fillDisk lets the disk fill up. Reading goes on, a topic can be deleted, and the
// broker can be killed and started again; all that is to be written waits and
// goes on by itself once there is room.
func (t *torture) fillDisk(ctx context.Context) error {
	ballast, err := t.ballast(ctx)
	if err != nil {
		return err
	}
	how := "hidden"
	if t.rnd.IntN(2) == 0 {
		how = "seen"
	}
	bound := fmt.Sprintf("%d %s", faultfs.Usage(t.data())+t.rnd.Int64N(min(2<<20, 10*t.records)), how)
	os.Remove(t.disk() + faultfs.FullSuffix) // of the last time
	log, err := os.Stat(t.log())
	if err != nil {
		return err
	}
	if err := t.tell("full %s", bound); err != nil {
		return err
	}
	if err := t.awaitFull(ctx, log.Size()); err != nil {
		return err
	}
	time.Sleep(t.upTo(500 * time.Millisecond))
	if err := t.peek(ctx); err != nil {
		return fmt.Errorf("read on a full disk: %w", err)
	}
	if err := t.l.c.DeleteTopic(ctx, ballast); err != nil {
		return fmt.Errorf("delete a topic on a full disk: %w", err)
	}
	if t.rnd.IntN(2) == 0 {
		if err := t.p.kill(); err != nil {
			return err
		}
		t.result.Faults["kill"]++
		t.flags = []string{"-full", bound}
		if err := t.start(ctx); err != nil {
			return fmt.Errorf("start on a full disk: %w", err)
		}
		if err := t.peek(ctx); err != nil {
			return fmt.Errorf("read on a full disk after a start: %w", err)
		}
		if err := t.checkNoLoss(ctx); err != nil {
			return err
		}
	}
	time.Sleep(t.upTo(500 * time.Millisecond))
	if err := t.tell("room"); err != nil {
		return err
	}
	return t.awaitWrites(ctx)
}

// ballast makes a topic whose end frees space.
func (t *torture) ballast(ctx context.Context) (wire.TopicID, error) {
	topic := loadTopic{name: fmt.Sprintf("ballast-%d", t.starts), partitions: 1, flush: "async"}
	id, err := t.l.c.CreateTopic(ctx, client.TopicSpec{Name: topic.name, Settings: []wire.Setting{{Key: "flush", Value: topic.flush}}})
	if err != nil {
		return 0, err
	}
	topic.id = id
	w, err := t.l.writer(client.ProducerOptions{})
	if err != nil {
		return 0, err
	}
	defer w.p.Discard()
	for range 2000 {
		if err := w.send(ctx, topic); err != nil {
			return 0, err
		}
	}
	return id, w.p.Flush(ctx)
}

// awaitFull waits until a write has hit the full disk, or until the broker has been
// refusing writes for a while according to its log from byte told on.
func (t *torture) awaitFull(ctx context.Context, told int64) error {
	left := 200
	return t.await(ctx, 4*recoverLimit, "the disk to be full", func() bool {
		if _, err := os.Stat(t.disk() + faultfs.FullSuffix); err == nil {
			return true
		}
		if refuses(t.logged(told)) {
			left--
		}
		return left == 0
	})
}

// logged returns what the broker has logged, from a byte on.
func (t *torture) logged(from int64) []byte {
	f, err := os.Open(t.log())
	if err != nil {
		return nil
	}
	defer f.Close()
	b, _ := io.ReadAll(io.NewSectionReader(f, from, 16<<20))
	return b
}

// refuses reports whether a broker's log says that a disk watermark stops writes.
func refuses(log []byte) bool {
	return bytes.Contains(log, []byte("limit=disk-refuse")) || bytes.Contains(log, []byte("limit=disk-protect"))
}

// peek reads the first and the last records of each partition.
func (t *torture) peek(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()
	for _, topic := range t.l.topics {
		for p := range topic.partitions {
			for _, from := range []float64{0, 1} {
				if err := t.l.sample(ctx, topic, p, from, 100); err != nil {
					return fmt.Errorf("%s/%d: %w", topic.name, p, err)
				}
			}
		}
	}
	return nil
}

// exitIO is how a broker ends whose disk cannot be trusted any more.
const exitIO = 74

// failFsync has one fsync fail. The broker must end, and what it had acknowledged
// as durable must be there, though the page cache has forgotten the rest.
func (t *torture) failFsync(ctx context.Context) error {
	if err := t.exitOnFsync(ctx); err != nil {
		return err
	}
	return t.restartAfterLoss(ctx, func() error { return nil })
}

// exitOnFsync fails one fsync and waits for the broker to exit.
func (t *torture) exitOnFsync(ctx context.Context) error {
	where := []string{"/topics/", "/metadata/", "/kept-sync/", "/journal-"}[t.rnd.IntN(4)]
	if t.rack == witnessRack {
		where = "/metadata/" // it writes nothing else
	}
	if err := t.tell("fail %s", where); err != nil {
		return err
	}
	late, stop := countdown(recoverLimit)
	defer stop()
	select {
	case <-t.p.Exited:
	case <-late:
		return fmt.Errorf("the broker is still running %v after an injected fsync failure in %s", recoverLimit, where)
	case <-ctx.Done():
		return ctx.Err()
	}
	if code := t.p.ExitCode(); code != exitIO {
		return fmt.Errorf("the broker should have exited with %d, not %d: %w", exitIO, code, t.p.Err)
	}
	// The errors in this log are expected.
	t.logChecked = 0
	return os.Rename(t.log(), fmt.Sprintf("%s.fsync-%d", t.log(), t.starts))
}

// cutPower cuts the power, after a moment in which the disk already did not sync
// any more, and sometimes again while the broker recovers.
func (t *torture) cutPower(ctx context.Context) error {
	if err := t.tell("stall"); err != nil {
		return err
	}
	time.Sleep(50*time.Millisecond + t.upTo(400*time.Millisecond))
	if err := t.powerOff(); err != nil {
		return err
	}
	return t.restartAfterLoss(ctx, func() error {
		for t.rnd.IntN(3) == 0 {
			if err := t.launch(); err != nil {
				return err
			}
			time.Sleep(t.upTo(300 * time.Millisecond))
			if err := t.powerOff(); err != nil {
				return err
			}
		}
		return nil
	})
}

// restart starts the stopped brokers, checks that nothing was lost, and waits for
// writes.
func (t *torture) restart(ctx context.Context) error {
	if err := t.startAll(ctx); err != nil {
		return err
	}
	if err := t.checkNoLoss(ctx); err != nil {
		return err
	}
	return t.awaitWrites(ctx)
}

// checkNoLoss checks that no leader change since the last check lost a record.
func (t *torture) checkNoLoss(ctx context.Context) error {
	all, err := t.epochStarts(ctx)
	if err != nil {
		return err
	}
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	for _, f := range all {
		if err := t.checkLoss(f, false); err != nil {
			return err
		}
	}
	return nil
}

// ackGrace is the time for acknowledgements sent before a crash to arrive. Later ones
// are left to the history checker.
const ackGrace = 20 * time.Millisecond

// restartAfterLoss is restart after a fault that may lose records. It holds the
// history until the checker knows the losses, because new records may reuse their
// offsets. before runs first.
func (t *torture) restartAfterLoss(ctx context.Context, before func() error) error {
	time.Sleep(ackGrace)
	t.losses.any.Store(true)
	held := func() error {
		t.h.mu.Lock()
		defer t.h.mu.Unlock()
		launches := t.starts
		if err := before(); err != nil {
			return err
		}
		cutAgain := t.starts > launches
		if err := t.startAll(ctx); err != nil {
			return err
		}
		all, err := t.epochStarts(ctx)
		if err != nil {
			return err
		}
		for _, f := range all {
			if !cutAgain {
				f.skipped = 0
			}
			if err := t.checkLoss(f, true); err != nil {
				return err
			}
		}
		return nil
	}
	if err := held(); err != nil {
		return err
	}
	return t.awaitWrites(ctx)
}

// awaitWrites waits until records of every partition are acknowledged again.
func (t *torture) awaitWrites(ctx context.Context) error {
	before := t.losses.soFar(t.h)
	return t.await(ctx, recoverLimit, "records to be acknowledged in every partition", func() bool {
		now := t.losses.soFar(t.h)
		for _, topic := range t.l.topics {
			for p := range topic.partitions {
				if id := (wire.PartitionID{Topic: topic.id, Partition: p}); now[id] == before[id] {
					return false
				}
			}
		}
		return true
	})
}
