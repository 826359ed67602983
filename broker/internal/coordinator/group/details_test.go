package group

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

func TestShareLag(t *testing.T) {
	f := func(first, beyond wire.Lag, unfinished int64, want wire.Lag) {
		t.Helper()
		equal(t, "the lag", shareLag(wire.PartitionLag{Lag: first}, wire.PartitionLag{Lag: beyond}, unfinished).Lag, want)
	}
	lag := func(records, millis int64) wire.Lag {
		return wire.Lag{Records: records, Bytes: 10 * records, Millis: millis}
	}
	f(lag(100, 900), lag(20, 5), 1, lag(21, 900)) // one stuck record
	f(lag(100, 900), lag(0, 0), 1, lag(1, 900))   // and nothing else
	f(lag(100, 900), lag(20, 5), 0, lag(20, 5))   // only dead letters wait
	f(lag(25, 900), lag(20, 5), 50, lag(25, 900)) // retention has deleted most of them
	f(lag(100, 900), lag(101, 5), 1, lag(101, 5)) // the log grew between the measurements

	unknown := wire.PartitionLag{Code: wire.CodeTimeout}
	equal(t, "the lag", shareLag(wire.PartitionLag{Lag: lag(100, 900)}, unknown, 1), unknown)
}

func TestSummarizeShare(t *testing.T) {
	st := &state.State{Next: 50, SavedAt: 1000, Parked: []state.ParkedKey{{From: 20, Records: 7}, {From: 30, Records: 2}}, Runs: []state.Run{
		{First: 1, Length: 1, Deliveries: 9, Kind: state.ExpiredLast},
		{First: 2, Length: 2, Deliveries: 1, Kind: state.BackingOff, WaitMillis: 400}, // has run out
		{First: 4, Length: 3, Deliveries: 4, Kind: state.BackingOff, WaitMillis: 9000},
		{First: 7, Length: 1, Deliveries: 2, Kind: state.BackingOff, WaitMillis: 800},
		{First: 8, Length: 5, Deliveries: 4, Kind: state.Locked},
	}}
	want := manageapi.SharePartition{Locked: 5, BackingOff: 4, Parked: 9, ParkedKeys: 2, DeadLettering: 1,
		MostDeliveries: 4, MostDelivered: 4, BackoffMillis: 300}
	equal(t, "the summary", summarizeShare(st, 13, 1500), want)
	want.WindowFull = true
	equal(t, "the summary", summarizeShare(st, 12, 1500), want)
}

func TestPartitionAtTheLimitOfWaitingKeys(t *testing.T) {
	f := func(keys int, wantReady int64) {
		t.Helper()
		st := &state.State{Next: 50, Parked: slices.Repeat([]state.ParkedKey{{Waiting: true}}, keys)}
		lag := wire.PartitionLag{End: 57, Lag: wire.Lag{Records: 7}}
		equal(t, "the work", workIn(st, lag, &ShareSettings{MaxRecords: 100}, 0, nil), shareWork{ready: wantReady})
		equal(t, "whether it is full", summarizeShare(st, 100, 0).WaitingFull, wantReady == 0)
	}
	f(state.MaxExtendedParked-1, 7)
	f(state.MaxExtendedParked, 0)
}

func TestMovedKeyWaitsBehindItsOldLetter(t *testing.T) {
	old := &state.State{Parked: []state.ParkedKey{{Key: 1, Waiting: true}}}
	added := &state.State{Fences: []state.Fence{{Era: 1}}, Parked: []state.ParkedKey{{Key: 1, Records: 2}, {Key: 2, Records: 3}}}
	moved := movedKeys(map[wire.PartitionID]*state.State{{Partition: 0}: old, {Partition: 1}: added})
	equal(t, "the moved keys", len(moved), 1)
	equal(t, "its letter", moved[&added.Parked[0]], &old.Parked[0])
}

func TestShareGroupCatchesUpPastAStuckRecord(t *testing.T) {
	r := newRig(t, 1)
	join := kafkagroup.ShareHeartbeat{Group: "g", Member: "m", SessionTimeout: time.Hour / 2, Topics: []string{"orders"}}
	call(r, func(done func(kafkagroup.HeartbeatResult, error)) { r.c.HeartbeatShare(join, done) }).ok()
	for next := wire.Offset(2); next <= 10; next++ {
		r.do(func(done func(error)) {
			r.c.inGroup("g", done, func(g *group) error {
				st := state.State{Next: next, Runs: []state.Run{{First: 0, Length: 1, Deliveries: 1, Kind: state.Locked}}}
				o := at(0, 0)[0]
				o.Offset, o.Metadata = st.Encode()
				g.shard.Append(g.commit(o.ID, g.shard.newOffset(o, wire.CommitOrder{}))...)
				g.shard.Commit(done)
				return nil
			})
		}).ok()
		r.Advance(sampleInterval)
	}
	p := r.describe().ok().Partitions[0]
	equal(t, "the offset", p.Offset, 0)
	equal(t, "the owner", p.Member, "")
	equal(t, "the lag", p.Records, 91)
	equal(t, "the estimate", p.CatchUp.State, wire.CatchUpGaining)
	equal(t, "the sampled lag", r.c.stats.sampled()[0].topics[0].Records, 91)
}
