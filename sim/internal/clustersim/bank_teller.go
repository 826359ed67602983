package clustersim

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
)

const tellerTimeout = 1500 * time.Millisecond

// A teller is one instance of a transactional producer. Its input is a counter
// whose position the bank's group holds.
type teller struct {
	*bank
	instance ledger.Instance
	client   *client
	number   int32
	producer wire.TxnProducer
	next     int64 // transfer
	replaced bool
}

// hire starts an instance, which fences the one before.
func (w *bank) hire(number int32, before *teller) {
	w.working++
	t := &teller{bank: w, client: w.c.newClient(), number: number}
	req, resp := &wire.InitTxnRequest{Instance: w.c.newID(), TimeoutMillis: uint32(tellerTimeout.Milliseconds())}, new(wire.InitTxnResponse)
	req.Producer = wire.TxnProducer{TxnID: fmt.Sprint("teller-", number), ID: wire.NoProducer}
	t.client.askShard(coord.TransactionsTopic, req.Producer.TxnID, req, resp, func(err error) {
		w.c.expect(err)
		if t.producer = resp.Producer; before != nil {
			w.Fence(&before.instance)
		}
		w.committedOffset(number, func(offset int64) {
			t.next = offset
			t.begin()
		})
	})
}

func (t *teller) replace() {
	if !t.replaced && !t.c.healed {
		t.replaced = true
		t.hire(t.number, t)
	}
}

func (t *teller) begin() {
	if t.c.healed {
		t.working--
		return
	}
	transfers := make([]ledger.Transfer, 1+t.c.Rand("teller").IntN(2))
	for i := range transfers {
		transfers[i] = ledger.Transfer{Partition: t.number, Offset: t.next + int64(i)}
	}
	a := t.Begin(&t.instance, transfers)
	var byPartition [bankPartitions][]ledger.Posting
	for _, p := range a.Postings {
		byPartition[p.Account%bankPartitions] = append(byPartition[p.Account%bankPartitions], p)
	}
	left, end := bankPartitions+1, t.next+int64(len(transfers))
	written := func(err error) {
		if left--; left == 0 || left > 0 && err != nil { // an abort does not wait for the other writes
			left = 0
			t.decide(a, end, err)
		}
	}
	for n, postings := range byPartition {
		t.post(t.producer, t.partition(int32(n)), postings, 0, written)
	}
	req := &wire.TxnOffsetCommitRequest{Producer: t.producer, Member: wire.GroupMember{Group: bankGroup},
		Offsets: counter(t.partition(t.number), wire.Offset(end))}
	t.ask(coord.GroupsTopic, bankGroup, req, new(wire.TxnOffsetCommitResponse), written)
	if t.c.OneIn("teller", 8) {
		t.c.After(t.c.Between("teller", 0, 10*time.Millisecond), func() { written(wire.CodeTxnAborted) })
	}
}

// post writes postings to one partition, one after the other.
func (t *teller) post(p wire.TxnProducer, id wire.PartitionID, postings []ledger.Posting, sequence int32, done func(error)) {
	if len(postings) == 0 {
		done(nil)
		return
	}
	next := func(err error) {
		if err != nil {
			done(err)
			return
		}
		t.post(p, id, postings[1:], sequence, done)
	}
	o, value := wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}, []byte(postings[0].String())
	if t.delayed && t.c.OneIn("teller", 3) {
		req := &wire.ScheduleRequest{Session: wire.DelaySession{ID: t.c.newID()}, Txn: p, Times: []wire.DelayTime{{Millis: t.c.Now.Wall + 20}}, Batch: t.c.keyedBatch(o, value)}
		t.ask(coord.DelaysTopic, id.String(), req, new(wire.ScheduleResponse), next)
		return
	}
	o.Producer, o.ProducerEpoch, o.BaseSequence, o.Transactional = p.ID, p.Epoch, sequence, true
	sequence++
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, TxnID: p.TxnID, Batches: []wire.Batch{t.c.keyedBatch(o, value)}}
	t.maybeRepeat(id, req)
	t.produce(id, req, next)
}

func (t *teller) produce(id wire.PartitionID, req *wire.ProduceRequest, done func(error)) {
	resp := new(wire.ProduceResponse)
	t.client.callLeader(id, req, resp, func(err error) {
		if err == nil && resp.Results[0].Code != wire.CodeOK {
			err = resp.Results[0].Code
		}
		if wire.CodeOf(err).Retriable() {
			t.c.backOff(func() { t.produce(id, req, done) })
			return
		}
		done(err)
	})
}

func (t *teller) ask(topic wire.TopicID, key string, req, resp wire.Message, done func(error)) {
	t.maybeRepeat(t.c.shardOf(topic, key), req)
	t.client.askShard(topic, key, req, resp, done)
}

// maybeRepeat sends a copy of a request later, as a slow connection would.
func (t *teller) maybeRepeat(id wire.PartitionID, req wire.Message) {
	if t.c.OneIn("late copy", 4) {
		t.c.After(t.c.Between("late copy", 0, 400*time.Millisecond), func() {
			t.bank.client.callLeader(id, req, req.API().NewResponse(), func(error) {})
		})
	}
}

// decide ends a transaction, often after something has gone wrong.
func (t *teller) decide(a *ledger.Attempt, end int64, failure error) {
	c := t.c
	switch wire.CodeOf(failure) {
	case wire.CodeOK, wire.CodeTxnAborted, wire.CodeFencedProducer, wire.CodeInvalidTxnState:
	case wire.CodeUnknownProducer, wire.CodeOutOfOrderSequence: // from a deposed leader
	default:
		if !t.forgotten(failure) {
			c.Violate("a transactional write failed: %v", failure)
		}
	}
	pause := c.Between("teller", 0, 100*time.Millisecond)
	switch c.Rand("teller").IntN(24) {
	case 0:
		c.Count("teller crashed")
		t.working--
		c.After(c.Between("teller", 0, 2*tellerTimeout), t.replace)
		return
	case 1, 2:
		t.replace()
	case 3:
		pause += tellerTimeout - 100*time.Millisecond
	}
	c.After(pause, func() { t.end(a, end, failure == nil && !c.OneIn("teller", 6)) })
}

// forgotten reports whether err may come from a coordinator that has lost the
// teller's state. An earlier attempt to commit may then have succeeded.
func (t *teller) forgotten(err error) bool {
	code := wire.CodeOf(err)
	return (code == wire.CodeUnknownTxn || code == wire.CodeFencedProducer) && t.lost(coord.TransactionsTopic)
}

func (t *teller) end(a *ledger.Attempt, end int64, commit bool) {
	if commit {
		t.Committing(a)
		t.maybeBlackOut()
	}
	c, resp := t.c, new(wire.EndTxnResponse)
	t.ask(coord.TransactionsTopic, t.producer.TxnID, &wire.EndTxnRequest{Producer: t.producer, Commit: commit}, resp, func(err error) {
		c.Note(fmt.Sprintf("teller commit=%v: %v", commit, wire.CodeOf(err)), int64(t.number), int64(t.producer.Epoch), int64(a.Postings[0].Attempt))
		if !commit || !t.forgotten(err) {
			t.Ended(a, commit && err == nil)
		}
		switch code := wire.CodeOf(err); {
		case code == wire.CodeTxnAborted && commit:
			c.Count("transaction timed out")
			t.end(a, end, false)
		case code == wire.CodeFencedProducer, t.forgotten(err), err == nil && resp.Next == t.producer:
			c.Count("teller fenced")
			t.working--
			t.replace()
		case err != nil:
			c.Violate("end a transaction: %v", err)
		default:
			if t.producer = resp.Next; commit {
				c.Count("transaction committed")
				t.next = end
				t.maybeBlackOut()
			}
			c.After(c.Between("teller", 0, 3*time.Millisecond)*time.Duration(1+100*c.Rand("teller").IntN(2)), t.begin)
		}
	})
}

// maybeBlackOut cuts all power, or shuts all file systems down, just before or after a commit's
// decision, once in a run. The brokers return before the transaction's time-out.
func (w *bank) maybeBlackOut() {
	c := w.c
	if w.blackedOut || !c.blackouts || c.healed || c.faults.ended || !c.OneIn("blackout at a commit", 8) {
		return
	}
	w.blackedOut = true
	power := c.OneIn("kind of blackout", 2)
	if power {
		c.Count("blackout at a commit")
	} else {
		c.Count("file system shutdown at a commit")
	}
	for _, n := range c.nodes {
		if n.retired {
			continue
		}
		if !power {
			n.shutDownFS()
		}
		n.crash(power)
	}
	for _, n := range c.nodes {
		if !n.retired {
			n.start()
		}
	}
}
