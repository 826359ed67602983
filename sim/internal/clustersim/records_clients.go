package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

const maxInFlight = 5

// A producer writes idempotently. It retries until each batch is acknowledged, but
// sometimes gives up on one that was refused.
type producer struct {
	*history
	client    *client
	number    uint32
	leaderAck bool   // acks=1, which on a standalone broker promises as much as acks=all
	made      uint32 // batches
	session   wire.ProducerID
	sequence  int32
	batches   []*pending // from the oldest unacknowledged one on
	waiting   bool       // for a session, or before a retry
	lastAck   time.Duration
	acked     []commit // where its acknowledged batches end
}

type pending struct {
	id            batchID
	bytes         wire.Batch
	flying, acked bool
	inDoubt       bool // an attempt may have been appended
}

func (p *producer) burst() {
	for n := 1 + p.c.Rand("produce").IntN(2); n > 0 && len(p.batches) < maxInFlight; n-- {
		p.made++
		p.batches = append(p.batches, &pending{id: batchID{p.number, p.made}})
	}
	p.pump()
}

func (p *producer) pump() {
	if p.waiting {
		return
	}
	// Kafka lets an unknown producer begin at any sequence, so a batch must not overtake one on another connection.
	if p.client.kafka != nil && slices.ContainsFunc(p.batches, func(b *pending) bool { return b.flying }) {
		return
	}
	if p.session == 0 {
		p.waiting = true
		resp := new(wire.InitProducerResponse)
		p.client.insist(&wire.InitProducerRequest{}, resp, func(err error) {
			if err != nil {
				p.c.Violate("init producer: %v", err)
			}
			p.session, p.sequence, p.waiting = resp.Producer, 0, false
			p.pump()
		})
		return
	}
	acks := wire.AcksAll
	if p.leaderAck {
		acks = wire.AcksLeader
	}
	for i, b := range p.batches {
		if b.bytes == nil {
			b.bytes = p.encode(b.id, p.session, p.sequence)
			p.sequence += b.id.records()
		}
		if !b.flying && !b.acked {
			p.maybeRebuild(b)
			b.flying = true
			var next bool
			p.produce(p.client, b.id, b.bytes, acks, func(r wire.ProduceResult) { p.settle(b, next, r) })
			next = i == 0 && p.leaderIsCurrent()
		}
	}
}

// maybeRebuild gives a retry new timestamps, as sarama does. The Kafka listener recognizes it
// as long as it can read the original.
func (p *producer) maybeRebuild(b *pending) {
	if p.client.kafka != nil && b.inDoubt && p.retains && p.c.OneIn("rebuilt retry", 2) {
		_, _, sequence := b.bytes.Producer()
		b.bytes = p.encode(b.id, p.session, sequence)
	}
}

// leaderIsCurrent reports whether the last request went to a broker that has not
// missed an election.
func (p *producer) leaderIsCurrent() bool {
	to, state := p.client.leaders[p.id].node, p.c.image.Partition(p.id)
	if to <= 0 {
		return false
	}
	v := p.c.node(to).view(p.id)
	return v != nil && v.Epoch == state.LeaderEpoch
}

// settle takes the outcome of one attempt. next says that its leader must have
// had all batches before b.
func (p *producer) settle(b *pending, next bool, r wire.ProduceResult) {
	c := p.c
	b.flying, b.inDoubt = false, b.inDoubt || !r.Code.Definite()
	gap := r.Code == wire.CodeUnknownProducer || r.Code == wire.CodeOutOfOrderSequence
	switch {
	case r.Code == wire.CodeOK:
		b.acked, p.lastAck = true, c.Now.Mono
		p.acked = append(p.acked, fact{b.id, r.Base, r.Epoch}.commit())
		for len(p.batches) > 0 && p.batches[0].acked {
			p.batches = p.batches[1:]
		}
		if p.client.kafka != nil {
			p.pump()
		}
		return
	case gap && next && slices.ContainsFunc(p.acked, func(at commit) bool { return c.losses.mayHaveLost(p.id, at) }):
		c.Count("producer session lost with its records")
		p.batches, p.session, p.number = nil, 0, p.number+1000
	case gap && next:
		c.Violate("%s: the leader has lost the state of a producer: %v: %s", c.name(p.id), r.Code, r.Message)
	case !gap && !r.Code.Retriable():
		c.Violate("%s: produce: %v: %s", c.name(p.id), r.Code, r.Message)
	case p.refused != nil && !b.inDoubt && len(p.batches) > 0 && b == p.batches[len(p.batches)-1] && c.OneIn("give up", 20):
		c.Count("refused batch given up") // the next one reuses its sequence
		p.batches, p.sequence, p.refused[b.id] = p.batches[:len(p.batches)-1], p.sequence-b.id.records(), true
	}
	if !p.waiting {
		p.waiting = true
		c.backOff(func() {
			p.waiting = false
			p.pump()
		})
	}
}

// produce makes one attempt, and records an acknowledgement.
func (h *history) produce(cl *client, id batchID, b wire.Batch, acks int8, done func(wire.ProduceResult)) {
	note := func(r wire.ProduceResult) {
		h.c.Note("produced: "+r.Code.Error(), int64(id.producer), int64(id.number), int64(r.Base), int64(r.Epoch))
		if r.Code == wire.CodeOK && (acks == wire.AcksAll || h.c.standalone()) {
			h.learn(fact{id, r.Base, r.Epoch})
		} else if r.Code == wire.CodeOK {
			h.leaderAcks = append(h.leaderAcks, fact{id, r.Base, r.Epoch})
		}
		done(r)
	}
	if cl.kafka != nil {
		cl.kafka.produce(b, acks, "", note)
		return
	}
	if h.c.net.jitter && h.c.OneIn("busy", 60) { // as from a full queue, while later batches pass
		h.c.After(time.Millisecond, func() { done(wire.ProduceResult{Code: wire.CodeBusy}) })
		return
	}
	resp := new(wire.ProduceResponse)
	cl.callLeader(h.id, &wire.ProduceRequest{Acks: acks, TimeoutMillis: 1000, Batches: []wire.Batch{b}}, resp, func(err error) {
		r := wire.ProduceResult{Code: wire.CodeOf(err)}
		if err == nil {
			r = resp.Results[0]
		}
		note(r)
	})
}

// A plainProducer sends each batch once, without idempotence. Its acks=1 writes
// make replicas diverge, and its failures test that definite errors are definite.
type plainProducer struct {
	*history
	client *client
	made   uint32
}

func (p *plainProducer) send() {
	p.made++
	id, acks := batchID{0, p.made}, []int8{wire.AcksLeader, wire.AcksAll}[p.c.Rand("acks").IntN(2)]
	if p.client.kafka != nil && p.c.OneIn("no acks", 5) {
		acks = wire.AcksNone
	}
	p.produce(p.client, id, p.encode(id, 0, 0), acks, func(r wire.ProduceResult) {
		if p.refused[id] = r.Code.Definite(); r.Code != wire.CodeOK && !r.Code.Retriable() {
			p.c.Violate("%s: produce: %v: %s", p.c.name(p.id), r.Code, r.Message)
		}
	})
}

// A consumer reads a partition from its start.
type consumer struct {
	*history
	client    *client
	position  wire.Offset
	epoch     wire.Epoch // of the last batch read
	resetBy   wire.Epoch // of the leader whose log start it last moved to
	watermark commit     // the last high watermark, and the epoch of the leader that sent it
}

func (r *consumer) fetch() {
	rnd := r.c.Rand("fetch")
	at := wire.FetchPartition{Topic: r.id.Topic, Partition: r.id.Partition, Offset: r.position, Epoch: wire.NoEpoch, LastEpoch: r.epoch, MaxBytes: 1 + rnd.Uint32N(8192)}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: 300, MinBytes: 1 + rnd.Uint32N(300), MaxBytes: 1 + rnd.Uint32N(8192),
		Plain: rnd.IntN(3) == 0, Partitions: []wire.FetchPartition{at}}
	resp := new(wire.FetchResponse)
	r.client.callLeader(r.id, req, resp, func(err error) {
		if err == nil {
			r.take(&resp.Partitions[0])
		}
		pause := 300 * time.Millisecond
		if r.c.standalone() {
			pause /= 10
		}
		r.c.After(r.c.Between("consume", 0, pause), r.fetch)
	})
}

// askLatest checks that a current leader reports everything committed before the request.
func (r *consumer) askLatest() {
	c := r.c
	want, epoch := c.invariants.committed[r.id], c.image.Partition(r.id).LeaderEpoch
	req := &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: r.id.Topic, Partition: r.id.Partition, Epoch: epoch, Kind: wire.Latest}}}
	resp := new(wire.ListOffsetsResponse)
	r.client.callLeader(r.id, req, resp, func(err error) {
		if err == nil && resp.Results[0].Code == wire.CodeOK && resp.Results[0].Offset < want.end && !c.losses.mayHaveLost(r.id, want) {
			c.Violate("%s: the latest offset fell from %d to %d", c.name(r.id), want.end, resp.Results[0].Offset)
		}
	})
}

func (r *consumer) take(res *wire.FetchResult) {
	c := r.c
	c.Note("fetched: "+res.Code.Error(), int64(r.id.Partition), int64(r.position), int64(res.Next), int64(res.Epoch))
	switch {
	case res.Code.Retriable():
	case res.Code == wire.CodeOK:
		if r.client.rack == "" && res.Epoch == r.watermark.epoch && res.Committed < r.watermark.end { // a follower's trails the leader's
			c.Violate("%s: the high watermark fell from %d to %d within epoch %d", c.name(r.id), r.watermark.end, res.Committed, res.Epoch)
		}
		r.watermark = commit{res.Committed, res.Epoch}
		for _, b := range c.logs.splitBatches(res.Data) {
			if b.BaseOffset() != r.position {
				c.Violate("%s: a consumer at %d got the batch at %d", c.name(r.id), r.position, b.BaseOffset())
			}
			r.learn(fact{r.identify(b), b.BaseOffset(), b.LeaderEpoch()})
			r.position, r.epoch = b.BaseOffset()+wire.Offset(b.Count()), b.LeaderEpoch()
		}
	case res.Code == wire.CodeOutOfRange && !r.retains && r.position < res.LogStart:
		r.position, r.epoch, r.resetBy = res.LogStart, wire.NoEpoch, res.Epoch
	case res.Code == wire.CodeOutOfRange && r.epoch == wire.NoEpoch && res.Epoch < r.resetBy:
		// Without an epoch in the request, a deposed leader cannot tell that it is behind.
	case res.Code == wire.CodeTruncated && res.DivergeEnd <= r.position && c.losses.mayHaveLost(r.id, commit{r.position, r.epoch}):
		c.Count("consumer told of a truncation")
		r.position, r.epoch = 0, wire.NoEpoch
		if c.standalone() { // among replicas, the next leader may be a deposed one that never had this position
			r.position, r.epoch = max(res.DivergeEnd, 0), res.Diverge
		}
	case res.Code == wire.CodeOutOfRange && r.epoch == wire.NoEpoch && c.losses.mayHaveLost(r.id, commit{r.position, r.resetBy}):
		r.position, r.epoch = 0, wire.NoEpoch
	default:
		c.Violate("%s: a consumer at %d of epoch %d got %v from the log %d to %d of epoch %d", c.name(r.id), r.position, r.epoch, res.Code, res.LogStart, res.End, res.Epoch)
	}
}
