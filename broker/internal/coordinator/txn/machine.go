package txn

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

const listPageBytes = 1 << 20

// A machine holds the transactional ids of one shard.
type machine struct {
	c          *Coordinator
	shard      *shard.Shard
	byName     map[string]*entry
	byProducer map[wire.ProducerID]*entry
	expiry     *shard.Timer // nil before Start
	lossEpoch  wire.Epoch   // the newest that may have begun without some of the shard's records
	hold       commitHold
	ties       tieTable
}

// An entry is a state and the work in progress on it.
type entry struct {
	state
	name    string
	loaded  bool              // its producer id was issued by an earlier coordinator
	indexed []wire.ProducerID // its keys in byProducer
	began   time.Duration     // of the active transaction, on the monotonic clock
	timer   *shard.Timer      // see onTimer
	round   *round            // the newest attempt to write markers
	parked  []parked          // requests that wait for completion
	joining []func(error)     // requests that wait for added partitions to be saved

	// expected holds partitions of the previous transactions, if this one follows
	// them at once. They are saved as part of it from the start, so that joining them
	// needs no further write. Only a successor sends markers to those left unused.
	expected []wire.PartitionID

	// What a commit of the open transaction must wait for; see prepare.go.
	unflushed   map[wire.PartitionID]wire.Epoch // with the last leader epoch that has deferred a flush
	inherited   bool                            // from an earlier coordinator, so any partition may be unflushed
	preparation *preparation                    // nil unless a commit waits
}

func newMachine(c *Coordinator, s *shard.Shard) *machine {
	return &machine{c: c, shard: s, byName: map[string]*entry{}, byProducer: map[wire.ProducerID]*entry{}}
}

func (m *machine) Replay(offset wire.Offset, r shard.Record) error {
	if isTie(r) {
		return m.ties.replay(offset, r)
	}
	name := string(r.Key)
	if r.Value == nil {
		delete(m.byName, name)
		return nil
	}
	s, err := decodeState(r.Value)
	m.byName[name] = &entry{state: s, name: name, loaded: true}
	return err
}

func (m *machine) names() []string { return slices.Sorted(maps.Keys(m.byName)) }

func (m *machine) Start() {
	m.ties.marked = m.shard.Append()
	m.c.ids.Add(int64(len(m.byName)))
	m.lossEpoch = max(m.c.config.LossEpoch(wire.PartitionID{Topic: m.c.config.Shards.TopicID, Partition: m.shard.Partition()}), 0)
	for _, name := range m.names() {
		e := m.byName[name]
		m.index(e)
		if e.lossEpoch < m.lossEpoch {
			e.fence(m.spare())
			m.save(e)
		}
		if e.phase.Active() {
			e.inherited = e.phase == wire.TxnOpen
			m.activate(e)
		}
		if e.ending() {
			e.timer.Stop() // no marker before the decision is replicated
			m.shard.Commit(func(err error) {
				if err == nil {
					m.sendMarkers(e)
				}
			})
		}
	}
	m.expiry = m.shard.NewTimer(m.expireIDs)
	m.scheduleExpiry()
}

func (m *machine) Close(err error) {
	if m.expiry == nil {
		return
	}
	m.hold.close(err)
	m.c.usage.Delete(m)
	m.c.ids.Add(-int64(len(m.byName)))
	for _, name := range m.names() {
		e := m.byName[name]
		for _, p := range append(e.endPreparation(), e.parked...) {
			p.fail(err)
		}
		m.c.setActive(e, false)
		for _, done := range e.joining {
			done(err)
		}
	}
}

// spare returns a random producer id that no entry has. A counter or a log offset
// would repeat after a restore from a backup.
func (m *machine) spare() wire.ProducerID {
	now := m.shard.Now()
	source := rand.NewPCG(uint64(now.Wall)<<20^uint64(now.Mono), uint64(m.shard.Append()))
	for {
		id := wire.FirstTxnProducer | wire.ProducerID(m.shard.Partition())<<shardShift | wire.ProducerID(source.Uint64()>>(64-shardShift))
		if m.byProducer[id] == nil {
			return id
		}
	}
}

func (m *machine) save(e *entry) {
	e.updated, e.lossEpoch = m.shard.Now().Wall, m.lossEpoch
	s := e.state
	if s.phase == wire.TxnOpen {
		m.noteLossEpochs(e, e.expected)
		s.partitions = union(s.partitions, e.expected)
	}
	value := s.encode()
	if s.hasTargets() {
		value = appendTopics(value, s.targets)
	}
	for i := 0; len(e.lossEpochs) > 0 && i < len(s.partitions); i++ {
		value = wire.AppendVarint(value, encodeLossEpoch(e.lossEpochs[s.partitions[i]]))
	}
	m.shard.Append(shard.Record{Key: []byte(e.name), Value: value})
	m.index(e)
}

func (m *machine) index(e *entry) {
	m.unindex(e)
	e.indexed = append(e.indexed[:0], e.current.id, e.writer.id)
	for _, f := range e.former {
		e.indexed = append(e.indexed, f.id)
	}
	for _, id := range e.indexed {
		m.byProducer[id] = e
	}
}

func (m *machine) unindex(e *entry) {
	for _, id := range e.indexed {
		delete(m.byProducer, id)
	}
}

// activate starts the time-out of a transaction that was opened or loaded.
func (m *machine) activate(e *entry) {
	now := m.shard.Now()
	e.began = now.Mono - time.Duration(max(now.Age(e.started), 0))*time.Millisecond
	m.c.setActive(e, true)
	if e.timer == nil {
		e.timer = m.shard.NewTimer(func() { m.onTimer(e) })
	}
	e.timer.Reset(max(e.began+e.timeout-now.Mono, 0))
}

func (m *machine) onTimer(e *entry) {
	switch {
	case e.phase == wire.TxnOpen:
		m.timeOut(e)
	case e.ending():
		e.parked = expire(e.parked, m.shard.Now().Mono, errConcurrent)
		m.sendMarkers(e)
	default: // no transaction has followed, so completion needs a record of its own
		e.expected = nil
		m.save(e)
	}
}

func (m *machine) timeOut(e *entry) {
	m.decide(e, revoked)
	m.shard.Commit(func(err error) {
		if err == nil {
			m.c.timeouts.Add(1)
			m.c.config.TimedOut(e.name, e.timeout)
		}
	})
}

func (m *machine) list(q wire.ListTxnsRequest) *wire.ListTxnsResponse {
	names := []string{q.TxnID}
	if q.TxnID == "" {
		names = m.names()
	}
	page, size := new(wire.ListTxnsResponse), 0
	for _, name := range names {
		e := m.byName[name]
		if e == nil || name <= q.After || q.ActiveOnly && !e.phase.Active() {
			continue
		}
		page.Txns = append(page.Txns, m.describe(e))
		if size += 128 + len(name) + 12*len(e.partitions); size > listPageBytes {
			page.Next = name
			break
		}
	}
	return page
}

func (m *machine) describe(e *entry) wire.TxnDescription {
	d := wire.TxnDescription{Producer: e.producer().Wire(), State: e.phase, TimeoutMillis: uint32(e.timeout.Milliseconds())}
	if e.phase.Active() {
		d.Producer.ID, d.Producer.Epoch = e.writer.id, e.writer.epoch
		d.AgeMillis, d.Partitions = (m.shard.Now().Mono - e.began).Milliseconds(), slices.Clone(e.partitions)
	}
	if e.preparation != nil && !e.inherited {
		d.Partitions = slices.SortedFunc(maps.Keys(e.unflushed), comparePartitions)
	}
	return d
}

func (e *entry) producer() Producer {
	return Producer{TxnID: e.name, ID: e.current.id, Epoch: e.current.epoch, Protocol: e.protocol}
}
