package txn

import (
	"math"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// minFlushEachTimeout separates Flink's default time-out from that of Kafka Streams.
const minFlushEachTimeout = time.Minute

// flushedEach stands in state.lossEpochs for a partition that flushes each write of the transaction
// before it acknowledges it. No loss epoch is higher, so no power cut aborts the transaction.
const flushedEach wire.Epoch = math.MaxInt32

// storedFlushedEach is the form of flushedEach in the log.
const storedFlushedEach = -1

func encodeLossEpoch(epoch wire.Epoch) int64 {
	if epoch == flushedEach {
		return storedFlushedEach
	}
	return int64(epoch)
}

func decodeLossEpoch(stored int64) wire.Epoch {
	if stored == storedFlushedEach {
		return flushedEach
	}
	return wire.Epoch(stored)
}

// needsEachFlush reports whether the holder may be unable to repeat acknowledged writes, as
// Flink is once it has taken a checkpoint. Kafka clients are the holders without an instance.
func (s *state) needsEachFlush() bool {
	return s.instance == wire.UUID{} && s.timeout >= minFlushEachTimeout
}

// noteLossEpochs must precede the addition of partitions to e's transaction, and so their first writes.
func (m *machine) noteLossEpochs(e *entry, ids []wire.PartitionID) {
	for _, id := range ids {
		epoch := flushedEach
		if !e.needsEachFlush() {
			epoch = m.c.config.LossEpoch(id)
		}
		if epoch > 0 && !e.includes(id) {
			setEpoch(&e.lossEpochs, id, epoch)
		}
	}
}

func setEpoch(epochs *map[wire.PartitionID]wire.Epoch, id wire.PartitionID, epoch wire.Epoch) {
	if *epochs == nil {
		*epochs = map[wire.PartitionID]wire.Epoch{}
	}
	(*epochs)[id] = max((*epochs)[id], epoch)
}

// join serves a partition's leader, and decides when it flushes the transaction's writes.
func (m *machine) join(q peer.JoinTxnRequest, done func(peer.JoinTxnResponse, error)) {
	p := Native(q.Producer)
	joined := func(number int64, err error) {
		resp := peer.JoinTxnResponse{Number: number}
		switch e := m.byName[p.TxnID]; {
		case err != nil || !q.DefersFlush:
			done(resp, err)
		case e == nil || e.number != number || e.phase != wire.TxnOpen:
			done(resp, errConcurrent) // it was decided meanwhile, so no flush would follow
		case e.lossEpochs[q.Partition] == flushedEach:
			resp.FlushEach = true
			done(resp, nil)
		default: // the commit waits for a flush of the partition
			setEpoch(&e.unflushed, q.Partition, q.LeaderEpoch)
			done(resp, nil)
		}
	}
	if q.VerifyOnly {
		p.Protocol = V1
		m.verify(p, q.Partition, joined)
	} else {
		m.add(p, []wire.PartitionID{q.Partition}, q.Target, joined)
	}
}
