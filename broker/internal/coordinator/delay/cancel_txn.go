package delay

import (
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxStagedCancels = 1 << 16 // records per shard
	maxAppliedPages  = 256     // read in one step of a commit, which ends only between keys
)

var errTooManyStaged = wire.Errorf(wire.CodeTooLarge, "open transactions cancel %d records of one delay coordinator already; commit more often", maxStagedCancels)

// A stagedCancel names the records that one request cancels if its transaction commits. Until that ends, none is released.
type stagedCancel struct {
	offset  wire.Offset
	txn     transaction
	records []stagedRecord
	applied int // of the records; not stored
}

// A stagedRecord is found by its key, since merges may move it.
type stagedRecord struct {
	target wire.PartitionID
	rank
	hash keyHash
}

func (s *stagedCancel) key() []byte { return wire.Append64([]byte{stagedKind}, s.offset) }

// stagedCancels is a machine's part that holds the cancellations of open transactions.
type stagedCancels struct {
	m          *machine
	byProducer map[wire.ProducerID][]*stagedCancel
	records    int
	replayed   map[wire.Offset]*stagedCancel // until start
}

func (all *stagedCancels) init(m *machine) {
	*all = stagedCancels{m: m, byProducer: map[wire.ProducerID][]*stagedCancel{}, replayed: map[wire.Offset]*stagedCancel{}}
}

// inTxn reports whether the outcome of a transaction may change what is pending for t.
func (t *target) inTxn() bool { return t.staged > 0 || len(t.cancelling) > 0 }

// add reports false if the transaction cancels the record already.
func (all *stagedCancels) add(s *stagedCancel, r stagedRecord) bool {
	t := all.m.target(r.target)
	if slices.Contains(t.cancelling[r.rank], s.txn) {
		return false
	}
	if t.cancelling == nil {
		t.cancelling = map[rank][]transaction{}
	}
	if len(s.records) == 0 {
		all.byProducer[s.txn.producer] = append(all.byProducer[s.txn.producer], s)
	}
	t.cancelling[r.rank], s.records = append(t.cancelling[r.rank], s.txn), append(s.records, r)
	all.records++
	return true
}

// log follows the last add.
func (all *stagedCancels) log(s *stagedCancel) {
	if len(s.records) == 0 {
		return
	}
	s.offset = all.m.nextOffset()
	b := appendInts(nil, int64(s.txn.producer), s.txn.number)
	for _, r := range s.records {
		b = wire.Append32(appendInts(appendPartition(b, r.target), r.due, r.serial), r.hash)
	}
	all.m.log(shard.Record{Key: s.key(), Value: b})
}

func (all *stagedCancels) replay(offset wire.Offset, r *wire.Reader) {
	if r.Left() == 0 {
		delete(all.replayed, offset)
		return
	}
	s := &stagedCancel{txn: transaction{wire.ProducerID(r.I64()), r.I64()}}
	for r.Left() > 0 && r.Err() == nil {
		s.records = append(s.records, stagedRecord{readPartition(r), rank{r.I64(), r.I64()}, keyHash(r.U32())})
	}
	all.replayed[offset] = s
}

func (all *stagedCancels) start() {
	for _, offset := range slices.Sorted(maps.Keys(all.replayed)) {
		s := &stagedCancel{offset: offset, txn: all.replayed[offset].txn}
		for _, r := range all.replayed[offset].records {
			all.add(s, r)
		}
	}
	all.replayed = nil
}

// end is a part of endTxn, and follows the placing of the transaction's own pages. After an error, such as
// errUnfinished, it can be repeated.
func (all *stagedCancels) end(txn transaction, commit bool) (err error) {
	budget := maxAppliedPages
	all.byProducer[txn.producer] = slices.DeleteFunc(all.byProducer[txn.producer], func(s *stagedCancel) bool {
		if err != nil || s.txn.number > txn.number {
			return false
		}
		if s.txn == txn && (commit || mem.Mutant("aborted cancellation applied")) {
			err = all.apply(s, &budget)
		}
		if err == nil {
			all.forget(s)
		}
		return err == nil
	})
	if len(all.byProducer[txn.producer]) == 0 {
		delete(all.byProducer, txn.producer)
	}
	return err
}

// apply reads a page once for each key. It passes over the records that have been cancelled otherwise.
func (all *stagedCancels) apply(s *stagedCancel, budget *int) error {
	for ; s.applied < len(s.records); s.applied++ {
		r := s.records[s.applied]
		if s.applied > 0 && r.hash == s.records[s.applied-1].hash {
			continue
		}
		if *budget <= 0 {
			return errUnfinished
		}
		for _, p := range all.m.index.find(r.hash) {
			if !p.cancellable() || len(p.target.cancelling) == 0 {
				continue
			}
			*budget--
			c := cancellation{m: all.m}
			_, err := c.drop(p, nil, func(_ int32, e entry) bool { return slices.Contains(p.target.cancelling[e.rank], s.txn) })
			c.write()
			if err != nil {
				return wire.Errorf(wire.CodeCoordinatorUnavailable, "%v", err)
			}
		}
	}
	return nil
}

func (all *stagedCancels) forget(s *stagedCancel) {
	m := all.m
	for _, r := range s.records {
		t := m.target(r.target)
		t.cancelling[r.rank] = slices.DeleteFunc(t.cancelling[r.rank], func(txn transaction) bool { return txn == s.txn })
		if len(t.cancelling[r.rank]) == 0 {
			delete(t.cancelling, r.rank)
		}
		m.unblock(t, errCancelling)
	}
	all.records -= len(s.records)
	m.shard.Append(shard.Record{Key: s.key()})
}
