package differential

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var compactionActions = []action{{"Compact", topicParam, "", compact}}

// compact has a topic compacted up to its end, and then stops compaction again.
func compact(s *side) {
	t := s.target()
	hasOpenTxn := func(partition int32) bool {
		return s.offsetAt(t, partition, latest, readCommitted) != s.offsetAt(t, partition, latest, readUncommitted)
	}
	if !t.exists || !strings.Contains(t.policy, "compact") || slices.ContainsFunc(usedPartitions, hasOpenTxn) {
		return
	}
	probes := map[int32]int64{} // offsets that compaction will remove
	for _, partition := range usedPartitions {
		probes[partition] = s.writeOne(t, partition, "probe", s.start)
		s.writeOne(t, partition, "probe", s.start)
	}

	// Kafka rolls a segment by its records' timestamps, and Teralog by the clock.
	s.configure(kmsg.ConfigResourceTypeTopic, t.name, "segment.ms=1000")
	time.Sleep(time.Second + s.grace)
	s.counter++
	for _, partition := range usedPartitions {
		s.writeOne(t, partition, fmt.Sprint("roll", s.counter), time.Now().UnixMilli()+2000*s.counter)
	}

	s.configure(kmsg.ConfigResourceTypeTopic, t.name, "segment.ms", "min.compaction.lag.ms=0", "min.cleanable.dirty.ratio=0")
	for partition, probe := range probes {
		s.await("Compaction", func() bool {
			return !slices.ContainsFunc(s.readFrom(t, partition, probe), func(r record) bool { return r.Offset == probe })
		})
	}
	s.configure(kmsg.ConfigResourceTypeTopic, t.name, "min.compaction.lag.ms="+neverMillis, "min.cleanable.dirty.ratio")
	t.compacted = true
}

func (s *side) writeOne(t *topic, partition int32, key string, timestamp int64) (offset int64) {
	b := &kmsg.RecordBatch{Magic: 2, FirstTimestamp: timestamp, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1}
	setRecords(b, []kmsg.Record{{Key: []byte(key), Value: []byte("v")}}, "none")
	r := check[*kmsg.ProduceResponse](s, produceRequest(t, partition, -1, encodeBatch(b))).Topics[0].Partitions[0]
	if r.ErrorCode != 0 {
		s.fail("Compaction", codeName(r.ErrorCode))
	}
	t.noteRecords(partition, r.BaseOffset, r.BaseOffset+1)
	return r.BaseOffset
}
