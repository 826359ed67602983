package repl

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// newTxnCluster has one plain record, and flushes nothing by age.
func newTxnCluster(t *testing.T) *cluster {
	c := newCluster(t, Settings{FlushEvery: time.Hour})
	c.write(1, wire.AcksAll, 1)
	return c
}

func txnBatch(t testing.TB, id wire.PartitionID, producer wire.ProducerID, sequence int32) wire.Batch {
	b := wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition,
		Producer: producer, BaseSequence: sequence, Transactional: true})
	if _, err := b.Add(at(0).Wall, nil, []byte("x"), nil); err != nil {
		t.Fatal(err)
	}
	buf, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return buf.B
}

// writeTxn appends a record of the transaction with that number. w has its other fields.
func (c *cluster) writeTxn(number int64, sequence int32, w Write) *outcome {
	w.Batch, w.Acks, w.Rules = txnBatch(c, testID, wire.FirstTxnProducer, sequence), wire.AcksAll, storage.Rules{Txn: number}
	defer c.run(0)
	return c.submit(c.state.Leader, w)
}

func (c *cluster) flushTxns(epoch wire.Epoch) *outcome {
	o := &outcome{"waiting"}
	c.nodes[c.state.Leader].p.FlushTxn(wire.FirstTxnProducer, epoch, time.Minute, func(err error) { o.set(0, err) })
	c.run(0)
	return o
}

func (c *cluster) wantFlushed(want string) {
	c.Helper()
	c.want("flushed offsets", []wire.Offset{c.view(1).Flushed, c.view(2).Flushed, c.view(3).Flushed}, want)
}

func TestTransactionWaitsForEachDiskOnce(t *testing.T) {
	for slow := wire.NodeID(1); slow <= 3; slow++ {
		c := newTxnCluster(t)
		c.nodes[slow].stuck = true
		c.want("first write", c.writeTxn(1, 0, Write{DeferFlush: true}), 1)
		c.want("second write", c.writeTxn(0, 1, Write{}), 2)
		c.want("plain write", c.write(1, wire.AcksAll, 1), 3)
		c.wantFlushed("[0 0 0]")
		flush := c.flushTxns(0)
		c.want("flush beside a slow disk", flush, "waiting")
		c.nodes[slow].stuck = false
		c.run(0)
		c.want("flush", flush, 0)
		c.wantFlushed("[4 4 4]")
		c.writeTxn(1, 2, Write{DeferFlush: true}) // it overlaps the commit
		c.wantFlushed("[5 5 5]")
	}
}

func TestDeferralEndsWithItsTransaction(t *testing.T) {
	c := newTxnCluster(t)
	c.writeTxn(1, 0, Write{DeferFlush: true})
	c.submit(1, Write{Acks: wire.AcksAll, Batch: wire.Marker{Producer: wire.FirstTxnProducer, Number: 1}.Batch(testID, at(0).Wall)})
	c.run(0)
	c.wantFlushed("[3 3 3]")
	c.want("write", c.writeTxn(2, 1, Write{}), 3)
	c.wantFlushed("[4 4 4]")
}

func TestDeferralEndsWithItsLeaderEpoch(t *testing.T) {
	for _, isr := range [][]wire.NodeID{{1, 2, 3}, {2, 1, 3}} {
		c := newTxnCluster(t)
		c.writeTxn(1, 0, Write{DeferFlush: true})
		c.nodes[3].stuck = true
		c.elect(isr...)
		c.run(0)
		c.want("flush in the old epoch", c.flushTxns(0), wire.CodeNotLeader.Error())
		flush := c.flushTxns(1)
		c.want("flush beside a slow disk", flush, "waiting")
		c.nodes[3].stuck = false
		c.run(0)
		c.want("flush", flush, 0)
		c.elect(isr...)
		c.writeTxn(1, 1, Write{DeferFlush: true}) // announced for epoch 0
		c.wantFlushed("[3 3 3]")
	}
}

func TestCommitOutlastsAFollowerThatCannotFlush(t *testing.T) {
	c := newTxnCluster(t)
	c.writeTxn(1, 0, Write{DeferFlush: true})
	c.isolate(3)
	flush := c.flushTxns(0)
	c.want("flush", flush, "waiting")
	c.run(40_000)
	c.want("flush and ISR", []any{flush, c.state.ISR}, "[0 [1 2]]")
	c.heal()
	c.run(3000)
	c.want("ISR", len(c.state.ISR), 3)
	c.wantFlushed("[2 2 2]")
}

// The followers' sessions end at some point of the isolation, before or after the commit arrives.
func TestCommitWaitsForFollowersThatAreCutOff(t *testing.T) {
	for _, isolated := range []wire.NodeID{1, 3} {
		for _, millis := range []int{0, 1000, 2600, 5000} {
			c := newTxnCluster(t)
			c.want("write", c.writeTxn(1, 0, Write{DeferFlush: true}), 1)
			c.frozen = true
			c.isolate(isolated)
			c.run(millis)
			flush := c.flushTxns(0)
			c.run(3000)
			c.want("flush", flush, "waiting")
			c.heal()
			c.run(3000)
			c.want("flush", flush, 0)
			c.wantFlushed("[2 2 2]")
		}
	}
}

func TestFirstWriteThatOverlapsTheCommitIsFlushed(t *testing.T) {
	c := newTxnCluster(t)
	c.flushTxns(0)
	numbering := wire.Marker{Producer: wire.FirstTxnProducer, Number: 1}.Batch(testID, at(0).Wall)
	c.submit(1, Write{Acks: wire.AcksAll, Batch: numbering, DeferFlush: true})
	c.run(0)
	c.writeTxn(2, 0, Write{DeferFlush: true})
	c.wantFlushed("[3 3 3]")
}

// Transactions straddle the times at which the directory's other logs share a slow syncfs.
func TestCommitsDoNotWaitForAlignedLogs(t *testing.T) {
	testenv.Medium(t)
	const n, commits, step = 3 * minMerged, 130, 31 * time.Millisecond
	f := func(t *testing.T, plainWrites, duringFlush bool) {
		synctest.Test(t, func(t *testing.T) {
			s := openShop(t, 1, n+commits, Settings{}, SetConfig{PointEvery: time.Hour})
			defer s.stop()
			defer s.set.Close()
			var holdSync atomic.Bool
			resume := make(chan struct{})
			defer close(resume)
			s.disks[0].BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSyncVolume {
					time.Sleep(100 * time.Millisecond)
				} else if op.Kind == vfs.OpSync && holdSync.Swap(false) {
					<-resume
				}
				return nil
			})
			for k := range commits {
				if k%10 == 0 {
					for i := range n {
						s.produce(i, true, wire.AcksAll)
					}
				}
				i := n + k // its first write
				if plainWrites {
					i = n
					s.produce(i, true, wire.AcksAll)
					time.Sleep(step)
				}
				p, producer := s.leader(i), wire.FirstTxnProducer+wire.ProducerID(k)
				written, flushed := &outcome{"waiting"}, &outcome{"waiting"}
				produce(p, []Write{{Batch: txnBatch(t, s.id(i), producer, 0), Acks: wire.AcksAll, Rules: storage.Rules{Txn: 1}, DeferFlush: true,
					Done: func(_ storage.Appended, err error) { written.set(0, err) }}}, true)
				time.Sleep(step)
				if v := p.View(); v.Flushed == v.End {
					t.Fatalf("write %d was not deferred: %v", k, written)
				}
				end := p.View().End
				holdSync.Store(duringFlush)
				p.FlushTxn(producer, 0, time.Minute, func(err error) { flushed.set(0, err) })
				synctest.Wait()
				if duringFlush {
					if holdSync.Load() {
						t.Fatalf("commit %d started no flush", k)
					}
					s.settled(i)
					resume <- struct{}{}
					synctest.Wait()
				}
				if v := p.View(); v.Flushed != end || fmt.Sprint(flushed) != "0" {
					t.Fatalf("commit %d: %v, flushed to %d of %d", k, flushed, v.Flushed, end)
				}
			}
			if got := s.disks[0].Count(vfs.OpSyncVolume); got < 3 {
				t.Fatalf("only %d syncs of the file system", got)
			}
		})
	}
	t.Run("first write", func(t *testing.T) { f(t, false, false) })
	t.Run("between plain writes", func(t *testing.T) { f(t, true, false) })
	t.Run("written during the flush", func(t *testing.T) { f(t, true, true) })
}

func TestFollowerFlushesDeferredBatchesWhenMoreArrive(t *testing.T) {
	c := newTxnCluster(t)
	c.writeTxn(1, 0, Write{DeferFlush: true})
	c.isolate(3)
	c.write(1, acksOne, 1)
	c.apply(3, peer.ReplicaResult{Data: c.read(1, 2, 3), DeferFrom: 2})
	c.wantFlushed("[0 0 3]")
}

// The restarted leader no longer knows that it deferred a batch.
func TestLateFollowerDefersNoBatchOfAnEarlierEpoch(t *testing.T) {
	c := newTxnCluster(t)
	c.writeTxn(1, 0, Write{})
	c.isolate(3)
	c.writeTxn(1, 1, Write{DeferFlush: true})
	c.kill(1)
	c.elect(1, 2, 3)
	c.start(1)
	c.writeTxn(1, 2, Write{DeferFlush: true, Epoch: 1})
	c.heal()
	c.run(3000)
	c.wantFlushed("[3 3 4]")
}

// The commit of a batch that only repeats stored records relies on those, which no transaction has flushed.
func TestRepeatsInATransactionFlushTheirOriginals(t *testing.T) {
	for _, deferFlush := range []bool{false, true} {
		c := newTxnCluster(t)
		c.wantFlushed("[0 0 0]")
		batch := txnBatch(t, testID, wire.FirstTxnProducer, 0)
		c.nodes[3].stuck = true
		written := c.submit(1, Write{Batch: batch, Acks: wire.AcksAll, DeferFlush: deferFlush,
			Rules: storage.Rules{Txn: 1, Thinned: batch.AppendEmpty(nil, true)}})
		c.run(0)
		c.want("write beside a slow disk", written, "waiting")
		c.nodes[3].stuck = false
		c.run(0)
		c.want("write", written, 1)
		c.wantFlushed("[2 2 2]")
	}
}
