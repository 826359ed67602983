package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// useCoordinators passes a delayed record to a group that commits in a transaction.
func (r *healthRig) useCoordinators(name string) {
	r.t.Helper()
	p, err := r.c.NewProducer(client.ProducerOptions{})
	r.must(err)
	defer p.Close()
	value := time.Now().String()
	r.ok(p.ScheduleAll(r.ctx, []client.DelayedRecord{{Topic: "t", Value: []byte(value), After: time.Millisecond}}))
	tx, err := r.c.NewTxnProducer(r.ctx, name, client.TxnOptions{})
	r.must(err)
	defer tx.Close()
	g, err := r.c.NewGroupConsumer(client.GroupOptions{Group: name, Topics: []string{"t"}, ManualCommit: true, SessionTimeout: 2 * time.Second,
		Consumer: client.ConsumerOptions{ReadCommitted: true}})
	r.must(err)
	defer g.Close()
	for seen := false; !seen; {
		records, err := g.Poll(r.ctx)
		r.must(err)
		seen = slices.ContainsFunc(records, func(m client.Message) bool { return string(m.Value) == value })
	}
	r.must(tx.Transact(r.ctx, func() error {
		return errors.Join(tx.ProduceAsync(r.ctx, client.Record{Topic: "t"}, nil), tx.CommitOffsets(r.ctx, g))
	}))
	time.Sleep(100 * time.Millisecond) // for the markers
}

// shardLog returns the shard that useCoordinators("a") uses, and its first segment.
func (r *healthRig) shardLog(kind wire.CoordinatorKind) (shard int32, file string) {
	topic, key := [...]string{"@groups", "@transactions", "@delays"}[kind], "a"
	if kind == wire.DelayCoordinator {
		key = wire.PartitionID{Topic: r.Broker(1).Image().Topic("t").ID}.String()
	}
	all, err := r.c.ListPartitions(r.ctx, topic, wire.AnyPartition)
	r.must(err)
	shard = wire.ShardOf(key, len(all))
	return shard, fmt.Sprintf("data/internal/%s/partition-%04d/%020d.log", topic, shard, 0)
}

func (r *healthRig) fileBytes(name string) []byte {
	f, err := r.Disk(1).Open(name, vfs.Read)
	r.must(err)
	defer f.Close()
	size, _ := f.Size()
	b := make([]byte, size)
	r.ok(f.ReadAt(b, 0))
	return b
}

// TestSkipDamage flips a bit in each batch of each coordinator's log in turn.
func TestSkipDamage(t *testing.T) {
	testenv.Medium(t)
	for kind := range wire.DelayCoordinator + 1 {
		withHealthRig(t, 1, func(r *healthRig) {
			r.useCoordinators("a")
			shard, file := r.shardLog(kind)
			restore, position, inHeader := r.Backup(), 0, true
			for b, err := range wire.Batches(r.fileBytes(file)) {
				r.must(err)
				r.t.Logf("%s: offset %d, in the header: %t", file, b.BaseOffset(), inHeader)
				at := position + len(b) - 1
				if inHeader {
					at = position + 20
				}
				position, inHeader = position+len(b), !inHeader
				restore()
				r.Stop(1)
				r.must(r.Disk(1).FlipBit(file, int64(at), 0))
				r.Restart()
				r.connect()
				for _, dryRun := range []bool{true, false} {
					r.reports("offsets_unreadable shard_failed")
					lost, err := r.c.SkipDamage(r.ctx, kind, shard, dryRun)
					if want := []wire.OffsetRange{{From: b.BaseOffset(), To: b.NextOffset()}}; err != nil || !slices.Equal(lost, want) {
						r.t.Fatalf("lost %v, %v; want %v", lost, err, want)
					}
				}
				if !inHeader {
					r.CutPower(1)
					r.Restart()
				}
				r.useCoordinators("a")
				r.reports("")
			}
		})
	}
}

func TestListingsGoPastDamagedShards(t *testing.T) {
	withHealthRig(t, 1, func(r *healthRig) {
		r.useCoordinators("a")
		r.useCoordinators("b")
		var shards [3]int32
		var files [3]string
		for kind := range wire.DelayCoordinator + 1 {
			shards[kind], files[kind] = r.shardLog(kind)
		}
		r.Stop(1)
		for _, file := range files {
			r.must(r.Disk(1).FlipBit(file, 100, 0))
		}
		r.Restart()
		groups, groupErr := r.c.ListGroups(r.ctx)
		txns, txnErr := r.c.ListTxns(r.ctx, false)
		_, delayErr := r.c.ListDelays(r.ctx, "", 0)
		if len(groups) != 1 || groups[0].Name != "b" || len(txns) != 1 {
			r.t.Errorf("listed %v and %v", groups, txns)
		}
		for kind, err := range []error{groupErr, txnErr, delayErr} {
			if e, ok := errors.AsType[*client.IncompleteError](err); !ok || !slices.Equal(e.Shards, shards[kind:kind+1]) || !errors.Is(err, wire.CodeCorrupt) {
				r.t.Errorf("shard %d: %v", shards[kind], err)
			}
		}
	})
}

func TestSkipDamageAsksEveryReplica(t *testing.T) {
	testenv.Medium(t)
	withHealthRig(t, 3, func(r *healthRig) {
		r.useCoordinators("a")
		shard, file := r.shardLog(wire.GroupCoordinator)
		for n := 3; n >= 1; n-- {
			r.Stop(n)
			r.must(r.Disk(n).FlipBit(file, 100, 0))
		}
		r.Restart(1, 2)
		if lost, err := r.c.SkipDamage(r.ctx, wire.GroupCoordinator, shard, false); !errors.Is(err, wire.CodeConflict) {
			r.t.Fatalf("without node 3: lost %v, %v", lost, err)
		}
		r.Restart()
		r.reports("offsets_unreadable repair_stuck shard_failed")
		r.ok(r.c.SkipDamage(r.ctx, wire.GroupCoordinator, shard, false))
		r.useCoordinators("a")
		r.reports("")
	})
}

func TestSkipDamageIsAudited(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		tx, err := s.admin.NewTxnProducer(ctx, "a", client.TxnOptions{})
		s.want(nil, err)
		defer tx.Close()
		for _, dryRun := range []bool{true, false} {
			_, err = s.admin.SkipDamage(ctx, wire.TxnCoordinator, 0, dryRun)
			if s.want(nil, err); (len(s.trail()["partition.skip-damage "]) == 0) != dryRun {
				s.t.Errorf("dry run %t: the trail is %v", dryRun, s.trail())
			}
		}
	})
}

// Each replica lacks the first batch, and one of the next two as well.
func TestSkipDamageKeepsWhatAnyReplicaHas(t *testing.T) {
	testenv.Medium(t)
	withHealthRig(t, 3, func(r *healthRig) {
		r.useCoordinators("a")
		shard, file := r.shardLog(wire.TxnCoordinator)
		data, ends := r.fileBytes(file), []int64{0}
		for b := range wire.Batches(data) {
			ends = append(ends, ends[len(ends)-1]+int64(len(b)))
		}
		for n := 3; n >= 1; n-- {
			r.Stop(n)
			r.must(errors.Join(r.Disk(n).FlipBit(file, ends[1]-1, 0), r.Disk(n).FlipBit(file, ends[2+n%2]-1, 0)))
		}
		r.Restart()
		r.reports("offsets_unreadable repair_stuck shard_failed")
		lost, err := r.c.SkipDamage(r.ctx, wire.TxnCoordinator, shard, false)
		if want := []wire.OffsetRange{{To: wire.Batch(data).NextOffset()}}; err != nil || !slices.Equal(lost, want) {
			r.t.Fatalf("lost %v, %v; want %v", lost, err, want)
		}
		r.useCoordinators("a")
		r.reports("")
	})
}
