package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	// quickDrain is well above the time that a seal needs to reach all leaders, or else to have them deposed.
	quickDrain = 3 * time.Second
	// txnGrace is for how long a drain waits for the transactions that are open in its topics.
	txnGrace = 10 * time.Second
	// maxAbortedTimeout is the default time-out of Kafka's clients. A longer one suggests a two-phase
	// commit, as in Flink, which loses records if its transaction is aborted.
	maxAbortedTimeout = time.Minute
)

func (r *round) drainedFor() time.Duration { return r.Now().Mono - r.reconciler.began }

// endTransactions keeps a client from holding both clusters closed. It aborts the overdue
// transactions, or refuses the promotion if that is unsafe or denied.
func (r *round) endTransactions(co *task.Coro) error {
	if r.drainedFor() < txnGrace {
		return nil
	}
	var found wire.FindCoordinatorResponse
	if err := r.Upstream.Ask(co, &wire.FindCoordinatorRequest{Kind: wire.TxnCoordinator}, &found); err != nil {
		return err
	}
	drained := map[wire.TopicID]bool{}
	for _, t := range slices.Concat(r.topics, r.delayTopics) {
		drained[t.ID] = true
	}
	for n, shard := range found.Shards {
		call := func(co *task.Coro, req, resp wire.Message) error { return r.Upstream.Call(co, shard.Addr, req, resp) }
		err := eachOpenTxn(co, call, int32(n), drained, func(co *task.Coro, d wire.TxnDescription) error {
			const format = "transaction %.100q is still open in the source, and %s; promote again once it has ended, or run `teralog txn abort` there"
			if time.Duration(d.AgeMillis)*time.Millisecond < txnGrace {
				return nil
			}
			if timeout := time.Duration(d.TimeoutMillis) * time.Millisecond; timeout > maxAbortedTimeout {
				return host.Refusef(format, d.Producer.TxnID, fmt.Sprint("its time-out is ", timeout))
			}
			err := call(co, &wire.AbortTxnRequest{Producer: d.Producer}, new(wire.AbortTxnResponse))
			if errors.Is(err, wire.CodeDenied) {
				return host.Refusef(format, d.Producer.TxnID, "the mirror's user may not abort it")
			}
			return err
		})
		if _, refused := errors.AsType[host.Refusal](err); refused { // after other errors the drain may still succeed
			return err
		}
	}
	return r.checkHiddenTxns(co)
}

// checkHiddenTxns refuses if records stay undecided for a second txnGrace. The mirror's user may not see their transaction.
func (r *round) checkHiddenTxns(co *task.Coro) error {
	m, topics := r.reconciler, slices.Concat(r.topics, r.delayTopics)
	if m.overdue == nil {
		if ends, err := r.Upstream.Offsets(co, topics, wire.Latest, false); err == nil {
			m.overdue, m.overdueAt = ends, r.Now().Mono+txnGrace
		}
	} else if r.Now().Mono >= m.overdueAt {
		stable, err := r.Upstream.Offsets(co, topics, wire.Latest, true)
		if err != nil {
			return nil
		}
		for _, t := range topics {
			for n, end := range m.overdue[t.ID] {
				if stable[t.ID][n] < end {
					return host.Refusef("%s/%d has an open transaction that the mirror cannot end; see `teralog txn ls` in the source, and promote again", t.Name, n)
				}
			}
		}
		m.overdue = nil // a topic may have taken more records before its seal
	}
	return nil
}

// unlessHeld refuses once a step has waited for a transaction for txnGrace. One with
// only schedules or offsets names no topic, so it cannot be told from those that must not be aborted.
func (r *round) unlessHeld(since *time.Duration, step func(*task.Coro) error) func(*task.Coro) error {
	return func(co *task.Coro) error {
		err := step(co)
		if err == nil {
			*since = 0
		}
		if !errors.Is(err, wire.CodeBusy) && !errors.Is(err, wire.CodeUnstableOffset) {
			return err
		}
		if *since = cmp.Or(*since, r.Now().Mono); r.Now().Mono-*since >= txnGrace {
			return host.Refusef("%v; see `teralog txn ls` in the source, and promote again", err)
		}
		return err
	}
}

// eachOpenTxn calls f for the open transactions of one shard that include one of some topics. call reaches the shard's leader.
func eachOpenTxn(co *task.Coro, call func(co *task.Coro, req, resp wire.Message) error, shard int32, topics map[wire.TopicID]bool,
	f func(*task.Coro, wire.TxnDescription) error) error {
	for req := (wire.ListTxnsRequest{Shard: shard, ActiveOnly: true}); ; {
		var page wire.ListTxnsResponse
		if err := call(co, &req, &page); err != nil {
			return err
		}
		open := slices.DeleteFunc(page.Txns, func(d wire.TxnDescription) bool {
			return d.State != wire.TxnOpen || !slices.ContainsFunc(d.Partitions, func(id wire.PartitionID) bool { return topics[id.Topic] })
		})
		if err := host.Each(co, open, f); err != nil || page.Next == "" {
			return err
		}
		req.After = page.Next
	}
}

// drainSource is the part of a planned promotion that can be cancelled.
func (r *round) drainSource(co *task.Coro) error {
	return co.Steps(
		r.listSource, r.checkDeleted, r.syncTopics, r.syncDelayTopics, r.voidDelays, r.endTransactions,
		r.drainDelayTopics, r.sealSource, r.observe, r.awaitDrained,
		r.listSource, r.syncTopics, r.syncDelayTopics, r.drainDelayTopics, r.observe, r.awaitDrained, // what the source has added meanwhile
		r.unlessHeld(&r.reconciler.delaysHeldAt, r.checkDelays), r.awaitDrainedCut, r.unlessHeld(&r.reconciler.groupsHeldAt, r.syncGroups),
		r.awaitNewHandlerTopics, r.copier().Sync, r.reconciler.erasures.sync, r.releaseHolds,
	)
}

// promote is the rest.
func (r *round) promote(co *task.Coro) error {
	if r.Recovers() {
		return host.ErrWait
	}
	if r.MovesDelays {
		if err := r.eachDelayed(co, r.moveDelays); err != nil {
			return err
		}
		if err := r.cancelExported(co); err != nil {
			return err
		}
		return r.enter(co, r.Next()) // the next version of the record fences late imports
	}
	if err := co.Steps(r.dropErasedDelays, r.reopenDelayTopics, r.promoteTopics); err != nil {
		return err
	}
	return r.enter(co, r.Next())
}

// promoteUndeleted promotes the copies that were in the trash during the promotion, and have returned.
func (r *round) promoteUndeleted(co *task.Coro) error {
	left := r.reconciler.undeleted.Update(r.Image(), r.Name).Links
	if len(left) == 0 {
		return nil
	}
	err := co.Steps(r.Confirm, r.giveBackDelays, r.voidDelays, r.observe, r.reopenDelayTopics, r.promoteTopics)
	if err == host.ErrWait { // no command waits for this, so health has to tell
		return fmt.Errorf("the undeleted topic %s is still read-only; each of its partitions needs a leader", left[0].Topic.Name)
	}
	return err
}

func (r *round) resume(co *task.Coro) error { return r.enter(co, r.Next()) }

// endDrain acts on the result of a drain. Retrying a refusal would only keep the source sealed.
func (r *round) endDrain(co *task.Coro, err error) error {
	switch _, refused := errors.AsType[host.Refusal](err); {
	case err == nil:
		return r.enter(co, r.Drained(r.hasDelays, r.status.Cut.Time != 0))
	case refused:
		return r.enter(co, r.Refused(err.Error()))
	case errors.Is(err, wire.CodeDenied):
		return r.enter(co, r.Refused("the source refused the promotion: "+err.Error()))
	}
	return err
}

var sealed = wire.Setting{Key: coord.KeyMirrorRole, Value: "sealed"}

func (r *round) sealSource(co *task.Coro) error {
	err := r.setSourceRole(co, r.topics, "sealed")
	if err == nil {
		r.reconciler.sealedAt = cmp.Or(r.reconciler.sealedAt, r.Now().Mono)
	}
	return err
}

func (r *round) unsealSource(co *task.Coro) error {
	return cmp.Or(r.setSourceRole(co, r.topics, "none"), r.unsealDelayTopics(co))
}

// setSourceRole seals or unseals the source's topics.
func (r *round) setSourceRole(co *task.Coro, topics []wire.TopicMeta, role string) error {
	set := []wire.Setting{{Key: coord.KeyMirrorRole, Value: role}}
	return r.Upstream.EachDescribed(co, topics, func(co *task.Coro, t wire.TopicMeta) error {
		d, err := r.Upstream.Describe(co, t)
		if err == nil && slices.Contains(d.Settings, sealed) != (role == sealed.Value) {
			req := &wire.AlterTopicRequest{Name: t.Name, Set: set, ValidateOnly: r.dryRun}
			err = r.Upstream.Ask(co, req, new(wire.AlterTopicResponse))
			if err == nil && role != sealed.Value {
				r.reconciler.unsealed[t.Name] = true
			}
		}
		return host.About("topic "+t.Name, err)
	})
}

// awaitDrained waits for every partition.
func (r *round) awaitDrained(*task.Coro) error {
	if slices.ContainsFunc(r.status.Partitions, func(p wire.MirrorPartition) bool { return !p.Drained }) {
		return host.ErrWait
	}
	return nil
}

// promoteTopics makes each topic writable once all its partitions have forked.
func (r *round) promoteTopics(co *task.Coro) error {
	return host.Each(co, r.links, func(co *task.Coro, l meta.Link) error {
		if l.Promoted() || !r.Promotes(l.Topic.Name) {
			return nil
		}
		for _, p := range r.progressOf(l.Topic.Name) {
			if !p.Forked {
				return host.ErrWait
			}
			l.Forks = append(l.Forks, p.End)
		}
		l.Local = l.Topic.ID
		return r.changeTopic(co, coord.MirrorTopic{ID: l.Local, Promote: true, Link: l.Op(l.Topic.Name)})
	})
}

// forget deletes the gaps, the links and the notes of copied ACLs, and then the record.
func (r *round) forget(co *task.Coro) error {
	image := r.Image()
	ops := append(meta.DropGaps(image, r.Name), coord.Op{Table: meta.AccessTable, Key: r.Name, Delete: true})
	ops = append(ops, meta.DropRecovered(image, r.ID)...)
	for item := range image.Items(meta.LinksTable, "") {
		if l, _ := meta.ReadLink(image, item); l.Mirror == r.Name {
			ops = append(ops, coord.Op{Table: meta.LinksTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	for item := range image.Items(meta.ACLsTable, r.Name+"/") {
		ops = append(ops, coord.Op{Table: meta.ACLsTable, Key: item.Key, Delete: true})
	}
	if err := r.PutAll(co, r.Submit, ops); err != nil {
		return err
	}
	return r.PutAll(co, r.Submit, []coord.Op{{Table: meta.MirrorsTable, Key: r.Name, Delete: true, Expect: r.Version}})
}
