package queue

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// BenchmarkRounds measures the serial work of a strict queue for each record. Each key has four
// records, 1,600 offsets apart, and a worker accepts the previous round while it holds the next.
func BenchmarkRounds(b *testing.B) {
	const round, steps, apart = 512, 4, 400
	var now mem.Now
	q := Restore(state.At(0), Rules{Lock: time.Minute, MaxRecords: 2000, ByKey: true, Strict: true, DeadLetters: true}, now)
	worker, end, finished := member(1), wire.Offset(0), 0
	var acks []Ack
	for b.Loop() {
		for end < q.Next()+round {
			batch := &Batch{First: end, Next: end + round, Records: make([]Ref, round)}
			for i := range batch.Records {
				order := uint64(end/steps - end%steps*apart)
				batch.Records[i] = Ref{Offset: end, Key: order*1099511628211 | 1<<63}
				end++
			}
			q.Add([]*Batch{batch}, 0)
		}
		picks := q.Take(&Taker{Holder: worker, Records: round, Bytes: 1 << 20}, 0)
		q.Encode(now)
		q.Start(worker, picks, 0)
		if err := q.Check(worker, acks); err != nil {
			b.Fatal(err)
		}
		q.Apply(acks, 0)
		finished += len(acks)
		acks = acks[:0]
		for _, p := range picks {
			acks = append(acks, Ack{First: p.Ref().Offset, Last: p.Ref().Offset, Types: accepted})
		}
	}
	b.ReportMetric(float64(b.Elapsed())/float64(finished), "ns/record")
}

var accepted = []int8{Accept}
