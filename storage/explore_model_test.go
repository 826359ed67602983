package storage

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A logModel is what a log was given and what it has promised. A copy is independent.
type logModel struct {
	id        wire.PartitionID
	compacted bool
	epoch     wire.Epoch    // of the next append
	records   []modelRecord // by offset; it includes those being appended or truncated

	savedStart, start wire.Offset // the log starts between them
	highWatermark     wire.Offset // nothing below is truncated
	durable           wire.Offset // no crash loses anything below
	compactable       wire.Offset // records below may supersede others
	mayDistrust       bool        // recovery has a reason to suspect a loss
}

// A modelRecord is a batch of one record or marker.
type modelRecord struct {
	batch      wire.Batch
	producer   wire.ProducerID
	key, value []byte // a nil value is a tombstone
	commit     bool   // of a marker
}

const (
	idempotentProducer    wire.ProducerID = 7
	transactionalProducer                 = wire.FirstTxnProducer
)

func (r modelRecord) inTxn() bool { return r.producer == transactionalProducer && !r.batch.Control() }

func (m *logModel) options() Options {
	return Options{SegmentBytes: 6000, IndexInterval: 512, SnapshotBytes: 3000, Compacted: m.compacted}
}

func (m *logModel) open(d *Dir) (*Log, error) {
	return d.OpenReplica("orders", m.id, m.options(), true, at(1))
}

func (m *logModel) path() string { return partitionPath("/data", "orders", m.id) }

func (m *logModel) end() wire.Offset { return wire.Offset(len(m.records)) }

func (m *logModel) add(r modelRecord) { m.records = append(slices.Clip(m.records), r) }

// cut records that the log durably ends at end.
func (m *logModel) cut(end wire.Offset) {
	m.records, m.durable = m.records[:end], end
	m.start, m.highWatermark = min(m.start, end), min(m.highWatermark, end)
}

// addRandom adds a plain, idempotent or transactional record, or a marker, and returns its batch.
func (m *logModel) addRandom(rnd *rand.Rand) wire.Batch {
	r := modelRecord{producer: []wire.ProducerID{wire.NoProducer, idempotentProducer, transactionalProducer}[rnd.IntN(3)]}
	unique := 1 + rnd.Int64N(1e12)
	if r.producer == transactionalProducer && m.txnOpen(m.end()) && rnd.IntN(3) > 0 {
		r.commit = rnd.IntN(2) == 0
		r.batch = wire.Marker{Producer: r.producer, Number: int64(m.end()), Commit: r.commit}.Batch(m.id, unique)
	} else {
		r.key = []byte{byte(rnd.IntN(5))}
		if rnd.IntN(8) > 0 {
			r.value = bytes.Repeat(fmt.Appendf(nil, "%016x", unique), 1+rnd.IntN(120))
		}
		r.batch = m.encode(r, unique)
	}
	r.batch.Stamp(m.end(), m.epoch, 1, false)
	m.add(r)
	return r.batch
}

func (m *logModel) encode(r modelRecord, timestamp int64) wire.Batch {
	o := wire.BuilderOptions{Topic: m.id.Topic, Partition: m.id.Partition, Producer: r.producer, Transactional: r.producer == transactionalProducer}
	if last := m.lastBatch(r.producer, m.end()); last != nil && r.producer != wire.NoProducer {
		_, _, sequence := last.Producer()
		o.BaseSequence = sequence + 1
	}
	w := wire.NewBuilder(o)
	w.Add(timestamp, r.key, r.value, nil)
	buf, _ := w.Build()
	defer buf.Release()
	return bytes.Clone(buf.B)
}

// lastBatch returns a producer's last batch below end that is not a marker, or nil.
func (m *logModel) lastBatch(id wire.ProducerID, end wire.Offset) wire.Batch {
	for _, r := range slices.Backward(m.records[:end]) {
		if r.producer == id && !r.batch.Control() {
			return r.batch
		}
	}
	return nil
}

// txnOpen reports whether a log that ends at end has an open transaction.
func (m *logModel) txnOpen(end wire.Offset) bool {
	for _, r := range slices.Backward(m.records[:end]) {
		if r.producer == transactionalProducer {
			return r.inTxn()
		}
	}
	return false
}

// aborted reports whether a marker below end aborts the record at an offset.
func (m *logModel) aborted(offset, end wire.Offset) bool {
	for _, r := range m.records[offset:end] {
		if r.batch.Control() {
			return m.records[offset].inTxn() && !r.commit
		}
	}
	return false
}

// checkRecovered is check for a log that was just opened.
func (m *logModel) checkRecovered(l *Log) error {
	if err := m.check(l); err != nil {
		return err
	}
	if !l.Trusted() && !m.mayDistrust {
		return fmt.Errorf("complete replica distrusted: %v", l.Recovery())
	}
	return nil
}

// check returns a difference between l and the model, or nil.
func (m *logModel) check(l *Log) error {
	v := l.View()
	all, err := contents(v, v.Start(), v.End(), 1<<20)
	switch {
	case err != nil || len(v.Damage()) > 0:
		return fmt.Errorf("damage: %v, %v; %v", err, v.Damage(), l.Recovery())
	case v.Start() > m.start || v.End() < m.durable:
		return fmt.Errorf("flushed records lost: it has %d to %d, and promised %d to %d", v.Start(), v.End(), m.start, m.durable)
	case v.Start() < m.savedStart || v.End() > m.end():
		return fmt.Errorf("removed records return: it has %d to %d, beyond %d to %d", v.Start(), v.End(), m.savedStart, m.end())
	}
	present := make([]bool, v.End())
	for b, err := range wire.Batches(all) {
		if err != nil {
			return fmt.Errorf("damage: %w", err)
		}
		if err := m.checkBatch(v, b); err != nil {
			return err
		}
		present[b.BaseOffset()] = b.Count() > 0
	}
	return cmp.Or(m.checkRemovals(v, present), m.checkProducers(l))
}

func (m *logModel) checkBatch(v *View, b wire.Batch) error {
	offset := b.LastOffset()
	want := m.records[offset]
	if b.Count() > 0 && !bytes.Equal(b, want.batch) && !(offset < m.compactable && hasRecord(b, want)) {
		return fmt.Errorf("removed record returns: offset %d", offset)
	}
	if got := v.EpochBefore(offset + 1); got != want.batch.LeaderEpoch() || got != b.LeaderEpoch() {
		return fmt.Errorf("wrong epoch: offset %d has %d, not %d", offset, got, want.batch.LeaderEpoch())
	}
	if b.Count() > 0 && want.inTxn() {
		hidden := b.Transactional() && len(v.Aborted(nil, offset, offset+1)) > 0
		if hidden != m.aborted(offset, v.End()) {
			return fmt.Errorf("wrong outcome of a transaction: offset %d, aborted %t", offset, hidden)
		}
	}
	return nil
}

// hasRecord reports whether b, which compaction has rewritten, holds the record want.
func hasRecord(b wire.Batch, want modelRecord) (same bool) {
	var d wire.Decoder
	defer d.Release()
	err := b.Records(&d, func(r *wire.Record) error {
		same = bytes.Equal(r.Key, want.key) && bytes.Equal(r.Value, want.value)
		return nil
	})
	return same && err == nil
}

// checkRemovals requires that only compaction has removed records, and that a reader of
// the compactable ones still ends with the right value for each key.
func (m *logModel) checkRemovals(v *View, present []bool) error {
	got, want := map[byte][]byte{}, map[byte][]byte{}
	for offset := v.Start(); offset < v.End(); offset++ {
		switch r := m.records[offset]; {
		case offset >= m.compactable && !present[offset]:
			return fmt.Errorf("record lost: offset %d", offset)
		case offset < m.compactable && !r.batch.Control() && !m.aborted(offset, v.End()):
			want[r.key[0]] = r.value
			if present[offset] {
				got[r.key[0]] = r.value
			}
		}
	}
	for key, value := range want {
		if !bytes.Equal(got[key], value) {
			return fmt.Errorf("compaction changed a value: key %d has %.16q, not %.16q", key, got[key], value)
		}
	}
	return nil
}

func (m *logModel) checkProducers(l *Log) error {
	v := l.View()
	for _, id := range []wire.ProducerID{idempotentProducer, transactionalProducer} {
		if b := m.lastBatch(id, v.End()); b != nil && b.BaseOffset() >= m.start && !l.producers.Holds(b) {
			return fmt.Errorf("retry not recognized: producer %d at offset %d", id, b.BaseOffset())
		}
	}
	if open := v.OpenTxns(); (len(open) > 0) != m.txnOpen(v.End()) {
		return fmt.Errorf("wrong open transactions: %v at offset %d", open, v.End())
	}
	return nil
}
