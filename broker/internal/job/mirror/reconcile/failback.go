package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A round waits this long for a sealed topic to become final, and then leaves it to the next.
const (
	finalPolls = 10
	finalPause = 50 * time.Millisecond
)

// A failback prepares a topic of the old source for a failback, or of a standby for the end of a drill.
//
// A coordinator may have old metadata, so no check of its own can keep it from committing
// records that have just been voided. The topic is therefore sealed first, and rewound only
// when every transaction in it has its markers.
type failback struct {
	r      *round
	topic  wire.TopicID
	source wire.TopicMeta
	drill  bool // this cluster was promoted, and returns to its source
}

// command returns the command that voids the topic's records from the forks on.
func (t failback) command(co *task.Coro, forks []wire.Offset) (none coord.MirrorTopic, _ error) {
	switch {
	case t.r.dryRun:
		return none, nil
	case !mem.Mutant("failback voids an open transaction"):
		if err := co.Steps(t.r.Confirm, t.seal, t.awaitFinal); err != nil {
			return none, err
		}
	}
	if t.r.Failback && !mem.Mutant("failback trusts the promotion's fork") {
		if err := t.includeLost(co, forks); err != nil {
			return none, err
		}
	}
	if t.r.Failback && meta.IsHandlerTopic(t.source.Name) {
		if err := t.includeTrimmed(co, forks); err != nil {
			return none, err
		}
	}
	return t.r.rewindWithStore(co, t.topic, forks, !t.drill)
}

// includeLost moves forks back to where the logs really part. The cluster that was the source may
// have lost records that had been copied, and given their offsets to others.
func (t failback) includeLost(co *task.Coro, forks []wire.Offset) error {
	_, found, err := verify.FindForks(co, t.r.Instance, t.topic, t.source, forks)
	if err != nil {
		return err
	}
	for n, f := range found {
		state := t.r.Image().Partition(wire.PartitionID{Topic: t.topic, Partition: int32(n)})
		if f.Differs || t.drill || state != nil && state.LossEpoch > 0 { // compaction may hide a difference
			forks[n] = f.Shared
		}
	}
	return nil
}

// includeTrimmed moves forks back to the source's start where this cluster has trimmed further, so that
// those partitions are copied afresh. What was done here with the trimmed retries and letters is void.
func (t failback) includeTrimmed(co *task.Coro, forks []wire.Offset) error {
	starts, err := t.r.Upstream.Offsets(co, []wire.TopicMeta{t.source}, wire.Earliest, false)
	if err != nil {
		return err
	}
	return host.Each(co, partitionsOf(t.topic, min(len(forks), len(starts[t.source.ID]))), func(co *task.Coro, id wire.PartitionID) error {
		n := id.Partition
		local, err := t.r.localOffset(co, id, wire.Earliest, 0)
		if err != nil {
			return fmt.Errorf("the start of partition %d: %w", n, err)
		}
		if start := starts[t.source.ID][n]; local > start {
			forks[n] = min(forks[n], start)
		}
		return nil
	})
}

// partitionsOf returns the ids of a topic's first partitions.
func partitionsOf(topic wire.TopicID, count int) (ids []wire.PartitionID) {
	for n := range int32(count) {
		ids = append(ids, wire.PartitionID{Topic: topic, Partition: n})
	}
	return ids
}

// localOffset asks a partition's leader in this cluster. Only the kinds by time use at.
func (r *round) localOffset(co *task.Coro, id wire.PartitionID, kind wire.OffsetKind, at int64) (wire.Offset, error) {
	state := r.Image().Partition(id)
	if state == nil {
		return 0, wire.CodeUnknownPartition
	}
	var resp wire.ListOffsetsResponse
	q := wire.OffsetQuery{Topic: id.Topic, Partition: id.Partition, Epoch: state.LeaderEpoch, Kind: kind, Time: at}
	if err := r.CallPeer(co, state.Leader, &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{q}}, &resp); err != nil {
		return 0, err
	}
	if code := resp.Results[0].Code; code != wire.CodeOK {
		return 0, code
	}
	return resp.Results[0].Offset, nil
}

func (t failback) seal(co *task.Coro) error {
	if local := t.r.Image().TopicByID(t.topic); local != nil && local.Config.Mirror == coord.MirrorSealed {
		return nil
	}
	return t.r.Commit(co, t.r.Submit, coord.AlterTopic{ID: t.topic, Set: []wire.Setting{sealed}})
}

func (t failback) awaitFinal(co *task.Coro) (err error) {
	for n := range finalPolls {
		if err = t.checkFinal(co); err == nil || t.r.Stopped {
			break
		}
		if n == 0 { // the leaders may only just be learning of the seal
			co.Sleep(finalPause)
			continue
		}
		if failure := t.abortTxns(co); failure != nil {
			err = fmt.Errorf("%w; aborting transactions: %v", err, failure)
		}
		co.Sleep(finalPause)
	}
	return err
}

// checkFinal asks the leaders. Later ones are elected after the topic was sealed.
func (t failback) checkFinal(co *task.Coro) error {
	local := t.r.Image().TopicByID(t.topic)
	if local == nil {
		return wire.CodeUnknownTopic
	}
	final := map[wire.NodeID]map[int32]wire.Epoch{wire.NoNode: nil}
	for n, state := range local.States {
		epochs, asked := final[state.Leader]
		if !asked {
			var resp peer.FinalPartitionsResponse
			if err := t.r.CallPeer(co, state.Leader, &peer.FinalPartitionsRequest{Topic: t.topic}, &resp); err != nil {
				return err
			}
			epochs = resp.Epochs
			final[state.Leader] = epochs
		}
		if epoch, ok := epochs[int32(n)]; !ok || epoch != state.LeaderEpoch {
			return fmt.Errorf("the failback waits until partition %d has a leader here, enough replicas in sync and no open transaction", n)
		}
	}
	return nil
}

// abortTxns spares the failback from waiting for the time-outs of open transactions.
func (t failback) abortTxns(co *task.Coro) (err error) {
	shards := t.r.Image().TopicByID(coord.TransactionsTopic)
	for n := 0; shards != nil && n < len(shards.States); n++ {
		if leader := shards.States[n].Leader; leader != wire.NoNode {
			err = cmp.Or(err, t.abortInShard(co, leader, int32(n)))
		}
	}
	return err
}

func (t failback) abortInShard(co *task.Coro, leader wire.NodeID, shard int32) error {
	call := func(co *task.Coro, req, resp wire.Message) error { return t.r.CallPeer(co, leader, req, resp) }
	return eachOpenTxn(co, call, shard, map[wire.TopicID]bool{t.topic: true}, func(co *task.Coro, d wire.TxnDescription) error {
		return call(co, &wire.AbortTxnRequest{Producer: d.Producer}, new(wire.AbortTxnResponse))
	})
}

// rewindWithStore is Rewind that also sets aside what tiered storage holds beyond the forks. aborts says
// that the source has aborted the transactions that are open there.
func (r *round) rewindWithStore(co *task.Coro, topic wire.TopicID, forks []wire.Offset, aborts bool) (coord.MirrorTopic, error) {
	cmd := coord.MirrorTopic{ID: topic, Rewind: forks}
	for n, fork := range forks {
		if fork < 0 {
			continue
		}
		id := wire.PartitionID{Topic: topic, Partition: int32(n)}
		var read func(wire.Offset) ([]byte, error)
		if aborts {
			read = func(from wire.Offset) ([]byte, error) { return verify.ReadLocal(co, r.Host, id, from) }
		}
		op, err := r.Tier.Rewind(co, id, fork, read)
		if err != nil {
			return cmd, fmt.Errorf("tiered storage of partition %d: %w", n, err)
		}
		cmd.If = append(cmd.If, op)
	}
	return cmd, nil
}

// clearUncopiedOffsets resets the offsets that a group of the promoted cluster has only in the old source,
// since the group's work on those partitions is void. It runs again only when more topics have been rewound.
func (r *round) clearUncopiedOffsets(co *task.Coro) error {
	sources := map[wire.TopicID]wire.TopicID{}
	for _, l := range meta.RewoundLinks(r.Image(), r.Name) {
		sources[l.Topic.ID] = l.Source
	}
	if len(sources) == r.reconciler.cleared || len(r.Groups) == 0 || r.Image().TopicByID(coord.GroupsTopic) == nil || !r.Failback {
		return nil
	}
	groups, err := r.listGroups(co)
	if err != nil {
		return err
	}
	err = eachGroup(co, groups, func(co *task.Coro, g sourceGroup) error {
		err := r.clearUncopiedOfGroup(co, g, sources)
		if errors.Is(err, wire.CodeUnknownGroup) || errors.Is(err, wire.CodeGroupNotEmpty) {
			return nil
		}
		return err
	})
	if err == nil {
		r.reconciler.cleared = len(sources)
	}
	return err
}

func (r *round) clearUncopiedOfGroup(co *task.Coro, g sourceGroup, sources map[wire.TopicID]wire.TopicID) error {
	local, err := r.DescribeGroup(co, g.name)
	if err != nil {
		return err
	}
	offsets, err := r.fetchOffsets(co, g)
	known := map[wire.PartitionID]bool{}
	for _, o := range offsets {
		known[o.ID] = true
	}
	req := &wire.OffsetCommitRequest{Group: g.name, Generation: -1}
	for _, p := range local.Partitions {
		source, rewound := sources[p.ID.Topic]
		if rewound && p.Offset >= 0 && !known[wire.PartitionID{Topic: source, Partition: p.ID.Partition}] {
			req.Offsets = append(req.Offsets, wire.GroupOffset{ID: p.ID, Offset: -1, Epoch: wire.NoEpoch})
		}
	}
	if err != nil || r.Stopped || len(req.Offsets) == 0 {
		return err
	}
	return r.CallPeer(co, local.Coordinator, req, new(wire.OffsetCommitResponse))
}

// adoptTopic reverses an earlier mirror: the source's topic must have been
// promoted from the local one, or the local one from it in a drill.
func (r *round) adoptTopic(co *task.Coro, t wire.TopicMeta, local *coord.Topic) error {
	if local.Config.Mirror == coord.MirrorTarget {
		return errors.New("another mirror writes it")
	}
	var resp wire.DescribeMirrorsResponse
	if err := r.Upstream.Ask(co, &wire.DescribeMirrorsRequest{}, &resp); err != nil {
		return fmt.Errorf("it exists in this cluster, and the source does not say where its own came from: %w", err)
	}
	if l, ok := r.drilledLink(resp.Mirrors, t); ok {
		return drill{r, l, t}.end(co, resp.Mirrors)
	}
	forks, shared, err := r.forksOf(resp.Mirrors, t, local)
	if err != nil {
		return err
	}
	if local.Config.Cleanup.Compacts() {
		includeAborted(forks, resp.Mirrors, t.Name)
	}
	cmd, err := failback{r: r, topic: local.ID, source: t}.command(co, forks)
	if err != nil || r.dryRun {
		return err
	}
	cmd.Partitions = shared
	if _, err := r.copyOrigins(co, t, local); err != nil {
		return err
	}
	return r.linkTopic(co, t, local.Config.Cleanup.Compacts(), tookDelays(resp.Mirrors, t), cmd)
}

// includeAborted moves forks back to the start of the transactions that the promotion has aborted. The
// old source may have committed them, after which compaction makes their records plain ones.
func includeAborted(forks []wire.Offset, mirrors []wire.MirrorStatus, topic string) {
	for _, m := range mirrors {
		if t := meta.CutTopic(&m.Cut, topic); t != nil {
			for n, stable := range t.StableEnds[:min(len(forks), len(t.StableEnds))] {
				forks[n] = min(forks[n], max(stable, 0))
			}
		}
	}
}

// forksOf returns where each partition of local parts from the source's topic, and
// how many partitions that had at its promotion.
func (r *round) forksOf(mirrors []wire.MirrorStatus, source wire.TopicMeta, local *coord.Topic) (forks []wire.Offset, shared int32, err error) {
	forks, forced := make([]wire.Offset, len(local.States)), false
	for _, m := range mirrors {
		for _, p := range m.Partitions {
			if m.State != wire.MirrorPromoted || m.SourceCluster != r.Cluster || p.ID.Topic != source.ID || p.SourceTopic != local.ID ||
				uint(p.ID.Partition) >= uint(len(forks)) {
				continue
			}
			if p.End < 0 { // it has only just returned from the trash
				return nil, 0, errors.New("the source is still promoting it")
			}
			forks[p.ID.Partition], shared, forced = p.End, max(shared, p.ID.Partition+1), m.Forced
		}
	}
	switch {
	case shared == 0:
		return nil, 0, errors.New("it exists in this cluster, and the source's was not promoted from it; delete it or narrow --topics or --groups")
	case !r.Failback && (forced || local.Config.Mirror != coord.MirrorSealed):
		return nil, 0, errors.New("it may have records that the source lacks; --failback moves them to quarantine")
	case len(source.Partitions) < len(forks): // the others would never drain
		return nil, 0, fmt.Errorf("it has %d partitions in this cluster and %d in the source; add partitions at the source first", len(forks), len(source.Partitions))
	}
	return forks, shared, nil
}
