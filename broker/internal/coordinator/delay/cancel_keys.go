package delay

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Releases wait during a request, so it ends with the page that reaches one of these.
const (
	maxCancelledPages = 2 * wire.MaxCancelledKeys
	maxStagedAtOnce   = 1 << 13 // records
)

// CancelKeys carries out req in each shard that the topic's partitions use, and adds up the responses.
// After an error it may have taken effect in some. req.FirstAttempt requires a barrier since the request arrived.
func (c *Coordinator) CancelKeys(req peer.CancelInShardRequest, done func(peer.CancelInShardResponse, error)) {
	image := c.config.Topics.Image()
	topic, store := image.TopicByID(req.Topic), image.TopicByID(coord.DelaysTopic)
	var shards []int32
	for n := 0; topic != nil && store != nil && n < len(topic.States) && len(shards) < len(store.States); n++ {
		if s := wire.ShardOf(wire.PartitionID{Topic: req.Topic, Partition: int32(n)}.String(), len(store.States)); !slices.Contains(shards, s) {
			shards = append(shards, s)
		}
	}
	responses, errs := make([]peer.CancelInShardResponse, len(shards)), make([]error, len(shards))
	finished := work.Countdown(len(shards)+1, func() {
		sum, err := addUp(responses, len(req.Keys)), cmp.Or(errs...)
		if code := wire.CodeOf(err); err != nil && (code.Retriable() || !code.Definite()) {
			err = wire.Errorf(wire.CodeCoordinatorUnavailable, "%v", err)
		} else if err != nil && sum.Cancelled > 0 && req.Txn.TxnID == "" {
			err = wire.Errorf(wire.CodeInternal, "%d records were cancelled, but not all: %v", sum.Cancelled, err) // a refusal promises no effect
		}
		if err == nil && req.Via == "" {
			c.countMisses(sum.Found)
		}
		done(sum, err)
	})
	for i, s := range shards {
		part, leader := req, store.States[s].Leader
		part.Shard, part.Epoch = s, store.States[s].LeaderEpoch
		respond := func(err error) {
			errs[i] = err
			finished()
		}
		if leader == wire.NoNode {
			respond(wire.Errorf(wire.CodeCoordinatorUnavailable, "delay coordinator %d has no leader", s))
		} else {
			c.config.Net.Call(leader, peernet.Service, &part, &responses[i], respond)
		}
	}
	finished()
}

func addUp(responses []peer.CancelInShardResponse, keys int) (sum peer.CancelInShardResponse) {
	sum.Found, sum.TakenUntil = make([]bool, keys), math.MaxInt64
	for _, r := range responses {
		sum.Cancelled, sum.More = sum.Cancelled+r.Cancelled, sum.More || r.More
		sum.Behind, sum.TakenUntil = sum.Behind || r.Behind, min(sum.TakenUntil, r.TakenUntil)
		for i := range sum.Found {
			sum.Found[i] = sum.Found[i] || len(r.Found) == keys && r.Found[i] || len(r.Found) != keys && r.Cancelled > 0
		}
	}
	return sum
}

func (c *Coordinator) countMisses(found []bool) {
	for _, ok := range found {
		if !ok {
			c.missed.Add(1)
		}
	}
}

// CancelInShard serves a request of CancelKeys. One without keys and Via only takes all that the delay topics hold.
func (c *Coordinator) CancelInShard(req *peer.CancelInShardRequest, done func(peer.CancelInShardResponse, error)) {
	fail := func(err error) { done(peer.CancelInShardResponse{}, err) }
	switch {
	case req.Via == "":
		c.shards.DoAt(req.Shard, func(m *machine) {
			then := func(o outage) { m.cancelKeys(req, o, done) }
			m.intakes.catchUp(catchUp{topic: req.Topic, patient: true, all: len(req.Keys) == 0, fail: fail, then: then})
		}, fail)
	case len(req.Keys) == 0:
		c.shards.DoAt(req.Shard, func(m *machine) { done(m.intakes.report(req)) }, fail)
	default:
		c.shards.DoAt(req.Shard, func(m *machine) { newKeyCancellation(m, req).serve(done) }, fail)
	}
}

// cancelKeys serves a client. Most shards have none of the keys, and need not join its transaction.
func (m *machine) cancelKeys(req *peer.CancelInShardRequest, o outage, done func(peer.CancelInShardResponse, error)) {
	k := newKeyCancellation(m, req)
	k.outage = o
	known := slices.ContainsFunc(req.Keys, func(key wire.CancelledKey) bool { return len(m.index.find(hashKey(req.Topic, key.Key))) > 0 })
	switch {
	case !known && o == noOutage && k.mayWriteNothing():
		m.shard.Commit(func(err error) { done(k.resp, err) }) // the removal of a key's last page may be in flight
	case !known || req.Txn.TxnID == "":
		k.serve(done)
	default:
		m.verify(req.Txn, req.Topic, func(err error) { done(peer.CancelInShardResponse{}, err) }, func(txn transaction) {
			k.staged = &stagedCancel{txn: txn}
			k.serve(done)
		})
	}
}

// mayWriteNothing reports whether a request that finds nothing can do without the append of serve, which has two purposes:
//
//   - It proves that no successor has the keys. So does an epoch that was current after the client sent the request.
//   - It stores the session, so that a late copy of the request spares the records scheduled after the response.
//     A first attempt has no copy unless it fails, and then the next attempt stores the session.
func (k *keyCancellation) mayWriteNothing() bool {
	m, req := k.m, k.req
	last, known := m.sessions[req.Session.ID]
	ordinary := !known || req.Session.Sequence > last.sequence && !continues(last.result)
	return req.FirstAttempt && req.Epoch == m.shard.Epoch() && ordinary && m.frozen(wire.PartitionID{Topic: req.Topic}) == nil
}

// continues reports whether a session's last result was a cancellation with More.
func continues(last wire.ScheduleResponse) bool { return last.First == 1 }

// A keyCancellation is one request's work in a shard.
type keyCancellation struct {
	cancellation
	req    *peer.CancelInShardRequest
	resp   peer.CancelInShardResponse
	staged *stagedCancel // nil outside a transaction
	pages  int           // that had a match

	outlasted bool   // the tombstones may have waited here while another cluster scheduled records
	outage    outage // of a delay topic: the client must ask again, or gets an error
}

func newKeyCancellation(m *machine, req *peer.CancelInShardRequest) *keyCancellation {
	return &keyCancellation{cancellation: cancellation{m: m}, req: req, resp: peer.CancelInShardResponse{Found: make([]bool, len(req.Keys))}}
}

// serve stores Cancelled and More in the two numbers of the session's result.
func (k *keyCancellation) serve(done func(peer.CancelInShardResponse, error)) {
	m, hasSession := k.m, k.req.Via == ""
	repeated := func(r wire.ScheduleResponse, err error) {
		done(peer.CancelInShardResponse{Cancelled: r.Now, More: r.First != 0}, err)
	}
	if hasSession && !mem.Mutant("cancellation by key repeated") && !m.admit(k.req.Session, repeated) {
		return
	}
	why := m.frozen(wire.PartitionID{Topic: k.req.Topic})
	if why == nil && k.staged != nil && m.cancels.records >= maxStagedCancels {
		why = errTooManyStaged
	}
	if why == nil {
		why = k.run()
	}
	if why == nil {
		k.resp.Behind, why = m.intakes.kept.keep(k.req)
	}
	if why == nil && k.outage == longOutage {
		why = errStranded
	}
	if why == nil && hasSession {
		k.settleMisses(continues(m.sessions[k.req.Session.ID].result))
		k.resp.More = k.resp.More || k.outage == shortOutage
		result := wire.ScheduleResponse{Now: k.resp.Cancelled}
		if k.resp.More {
			result.First = 1
		}
		m.logSession(k.req.Session, result)
	}
	if k.staged != nil {
		m.cancels.log(k.staged)
	}
	k.write()
	m.shard.Confirm(func(err error) { done(k.resp, cmp.Or(err, why)) })
}

// settleMisses has only the first of a cancellation's requests report misses, since the later ones no longer find what it
// has cancelled. If that request ends early, the index decides.
func (k *keyCancellation) settleMisses(continued bool) {
	for i, key := range k.req.Keys {
		if continued || k.resp.More && slices.ContainsFunc(k.m.index.find(hashKey(k.req.Topic, key.Key)), k.concerns) {
			k.resp.Found[i] = true
		}
	}
}

// run fills in the response. The caller writes the changes.
func (k *keyCancellation) run() (err error) {
	for i := 0; i < len(k.req.Keys) && err == nil && !k.resp.More; i++ {
		before := k.resp.Cancelled
		err = k.cancelKey(k.req.Keys[i])
		k.resp.Found[i] = k.resp.Cancelled > before
	}
	return err
}

func (k *keyCancellation) cancelKey(key wire.CancelledKey) error {
	h := hashKey(k.req.Topic, key.Key)
	pages := slices.DeleteFunc(k.m.index.find(h), func(p *page) bool { return !k.concerns(p) })
	// A key that is used again and again must not lead to all the pages that once had it.
	prunes, emptied := len(pages) > 1 && k.staged == nil, map[*page]bool{}
	only := key.Key
	if prunes {
		only = nil // another key may have the same hash
	}
	defer k.m.index.prune(h, emptied)
	for _, p := range pages {
		if k.pages == maxCancelledPages || len(k.stored) >= maxRewriteBytes/pageBytes || k.staged != nil && len(k.staged.records) >= maxStagedAtOnce {
			k.resp.More = true
			break
		}
		before, needed := k.resp.Cancelled, !prunes
		_, err := k.drop(p, only, func(_ int32, e entry) bool {
			if !k.matches(p, e, key) {
				needed = needed || hashKey(k.req.Topic, e.key()) == h
				return false
			}
			if k.staged == nil || k.m.cancels.add(k.staged, stagedRecord{p.target.id, e.rank, h}) {
				k.resp.Cancelled++
			}
			return k.staged == nil
		})
		if err != nil {
			return err
		}
		if k.resp.Cancelled > before {
			k.pages++
		}
		if !needed {
			emptied[p] = true
		}
	}
	return nil
}

// concerns saves reading the pages in which nothing can match.
func (k *keyCancellation) concerns(p *page) bool {
	switch req := k.req; {
	case p.target.id.Topic != req.Topic || !p.cancellable():
		return false
	case req.Via == "":
		return true
	case p.writer.Value().Via != req.Via:
		return false
	case p.target.id.Partition == req.Partition:
		return p.minSerial < req.Below
	}
	return k.req.Grown
}

func (k *keyCancellation) matches(p *page, e entry, key wire.CancelledKey) bool {
	switch own := e.key(); {
	case own == nil || !bytes.Equal(own, key.Key):
		return false
	case k.req.Via == "":
		return true
	case p.target.id.Partition != k.req.Partition: // offsets do not order the records of two partitions
		return e.eventTime() < key.Time
	case e.serial < 0 && e.eventTime() > key.Time && k.outlasted:
		return false
	}
	return e.serial < k.req.Below
}
