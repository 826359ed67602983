package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/clusterhealth"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// fillPartitions writes so many bytes to each of the first n partitions.
func (r *adminRig) fillPartitions(n int32, bytes int) {
	const recordBytes = 4 << 10
	producer, err := r.c.NewProducer(client.ProducerOptions{})
	r.must(err)
	for partition := range n {
		for range bytes / recordBytes {
			_, err := producer.Produce(r.ctx, client.Record{Topic: adminTopic, Partition: partition, Pinned: true, Value: make([]byte, recordBytes)})
			r.must(err)
		}
	}
}

// moveTo gives each partition the same replicas.
func (r *adminRig) moveTo(partitions []wire.PartitionStatus, replicas ...wire.NodeID) {
	var moves []wire.PartitionMove
	for _, p := range partitions {
		moves = append(moves, wire.PartitionMove{ID: p.ID, Replicas: replicas})
	}
	r.must(r.c.MovePartitions(r.ctx, moves, false))
}

// copying watches node's replicas for 5 s. It returns the partitions that grew, and counts those shown as waiting.
func (r *adminRig) copying(node wire.NodeID) (grown []int, waiting int) {
	before := r.partitions(adminTopic)
	time.Sleep(5 * time.Second)
	for n, p := range r.partitions(adminTopic) {
		for i, replica := range p.Replicas {
			if replica.Node == node && replica.End > before[n].Replicas[i].End {
				grown = append(grown, n)
			}
			if replica.Copied == clusterhealth.CopyWaits {
				waiting++
			}
		}
	}
	return grown, waiting
}

func (r *adminRig) reportsStuckCopy() bool {
	report, err := r.c.Health(r.ctx)
	r.must(err)
	return slices.ContainsFunc(report.Findings, func(f wire.Finding) bool { return f.Kind == "copy_stuck" })
}

func TestMovesTakeTurns(t *testing.T) {
	testenv.Long(t)
	withAdminRig(t, 3, func(r *adminRig) {
		const large, empty = 10, 2000
		r.create(large+empty, 1)
		r.fillPartitions(large, 256<<10)
		r.Join()
		r.settle(4)
		r.must(r.c.SetMoveThrottle(r.ctx, 8<<10))
		r.moveTo(r.partitions(adminTopic), 4)
		time.Sleep(10 * time.Second)
		if moving, err := r.c.ListPartitions(r.ctx, "", wire.MovingPartition); len(moving) != large {
			r.t.Fatalf("%d partitions are moving, want only the large ones; %v", len(moving), err)
		}
		time.Sleep(70 * time.Second)
		if grown, waiting := r.copying(4); len(grown) != 4 || waiting != large-4 || r.reportsStuckCopy() {
			r.t.Fatalf("%v copy, and %d wait; stuck: %t", grown, waiting, r.reportsStuckCopy())
		}
		r.must(r.c.SetMoveThrottle(r.ctx, 0))
		r.settle(4)
	})
}

func TestThrottleSparesReplicasThatFellBehind(t *testing.T) {
	withAdminRig(t, 3, func(r *adminRig) {
		r.create(4, 3)
		r.createOn("idle", 2<<20, 1)
		r.must(r.c.SetMoveThrottle(r.ctx, 8<<10))
		r.moveTo(r.partitions("idle"), 3)
		r.Stop(3)
		r.fillPartitions(4, 512<<10)
		r.Restart(3)
		time.Sleep(5 * time.Second)
		for _, p := range r.Broker(1).Image().Topic(adminTopic).States {
			if len(p.ISR) != 3 {
				r.t.Errorf("ISR %v five seconds after the restart", p.ISR)
			}
		}
		if !r.Broker(1).Image().Topic("idle").States[0].Moving() {
			r.t.Error("the move has ignored the throttle")
		}
	})
}

func TestMovesThatRestoreRedundancyGoFirst(t *testing.T) {
	testenv.Long(t)
	withAdminRig(t, 3, func(r *adminRig) {
		r.create(8, 2)
		all := r.partitions(adminTopic)
		r.moveTo(all[:5], 1, 2)
		r.moveTo(all[5:], 1, 2, 3)
		r.Join()
		r.settle(4)
		r.fillPartitions(8, 256<<10)
		r.Stop(3)
		r.must(r.c.SetMoveThrottle(r.ctx, 8<<10))
		for _, partitions := range [][]wire.PartitionStatus{all[:5], all[5:]} {
			r.moveTo(partitions, 1, 2, 4)
			time.Sleep(10 * time.Second)
		}
		if grown, _ := r.copying(4); len(grown) != 4 || grown[1] != 5 {
			r.t.Fatalf("%v copy, want 5, 6, 7 and one other", grown)
		}
		r.moveTo(all[5:]) // cancels
		time.Sleep(time.Second)
		if grown, waiting := r.copying(4); len(grown) != 4 || waiting != 1 {
			r.t.Fatalf("after a cancellation %v copy, and %d wait", grown, waiting)
		}

		// A purge cannot wait for a turn.
		waits := func(s wire.ReplicaStatus) bool { return s.Copied == clusterhealth.CopyWaits }
		n := slices.IndexFunc(r.partitions(adminTopic), func(p wire.PartitionStatus) bool { return slices.ContainsFunc(p.Replicas, waits) })
		start, err := r.c.Trim(r.ctx, adminTopic, int32(n), 30)
		r.must(err)
		time.Sleep(15 * time.Second)
		if replica := r.partitions(adminTopic)[n].Replicas[2]; replica.End < start || !waits(replica) {
			r.t.Fatalf("after a trim to %d, the waiting replica is %+v", start, replica)
		}
	})
}

func TestMovesThatFallBehindBlockNoOther(t *testing.T) {
	testenv.Long(t)
	withAdminRig(t, 3, func(r *adminRig) {
		r.create(5, 1)
		all := r.partitions(adminTopic)
		r.moveTo(all, 1)
		r.settle(3)
		r.fillPartitions(5, 32<<10)
		r.must(r.c.SetMoveThrottle(r.ctx, 8<<10))
		r.moveTo(all[:4], 2)
		for second := range 120 {
			r.fillPartitions(4, 4<<10)
			time.Sleep(time.Second)
			if second == 5 {
				r.moveTo(all[4:], 2)
			}
		}
		if quiet := r.partitions(adminTopic)[4]; quiet.Leader != 2 || !r.reportsStuckCopy() {
			r.t.Fatalf("the quiet partition is %+v; stuck: %t", quiet, r.reportsStuckCopy())
		}
		r.must(r.c.SetMoveThrottle(r.ctx, 0))
		r.settle(3)
		if r.reportsStuckCopy() {
			r.t.Fatal("the finding outlasts the moves")
		}
	})
}

func TestThrottleLimitsARefillButNoRestart(t *testing.T) {
	const partitions, size, rate = 6, 64 << 10, 16 << 10
	withAdminRig(t, 3, func(r *adminRig) {
		shareOfThrottle := func() float64 {
			r.Restart(3)
			began := time.Now()
			r.settle(3)
			return partitions * size / time.Since(began).Seconds() / rate
		}
		r.create(partitions, 3)
		r.must(r.c.SetMoveThrottle(r.ctx, rate))
		r.settle(3)
		r.Stop(3)
		r.fillPartitions(partitions, size)
		if share := shareOfThrottle(); share < 10 {
			r.t.Errorf("a restarted broker caught up at %.2f of the throttle", share)
		}
		r.Stop(3)
		r.Wipe(3)
		if share := shareOfThrottle(); share < 0.9 || share > 1.1 {
			r.t.Errorf("an empty disk was filled at %.2f of the throttle", share)
		}
		r.Stop(3)
		r.Wipe(3)
		r.Restart(3)
		time.Sleep(partitions * size / rate * time.Second / 2)
		r.Stop(3)
		if share := shareOfThrottle() / 2; share < 0.8 || share > 1.2 {
			r.t.Errorf("after a restart, the second half was filled at %.2f of the throttle", share)
		}
		r.Stop(3)
		r.fillPartitions(partitions, size)
		if share := shareOfThrottle(); share < 10 {
			r.t.Errorf("after its refill, a restarted broker caught up at %.2f of the throttle", share)
		}
	})
}
