package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// scanFor is how long one request of a scan reads.
const scanFor = 5 * time.Second

// ScanSource reads a partition of Kafka as a mirror would, and stores nothing.
func ScanSource(co *task.Coro, s *host.Host, spec wire.MirrorSpec, q mirrorcheck.Query) (*mirrorcheck.Scan, error) {
	source, scan := upstream.NewClient(s, meta.Record{MirrorSpec: spec}), &mirrorcheck.Scan{Next: q.From}
	defer source.Close()
	topics, err := source.Metadata(co, []string{q.Topic})
	if err != nil || len(topics) != 1 || int(q.Partition) >= len(topics[0].Partitions) {
		return nil, cmp.Or(err, upstream.ErrOtherPartitions)
	}
	id, until := wire.PartitionID{Topic: topics[0].ID, Partition: q.Partition}, s.Now().Mono+scanFor
	leader := upstream.Route{Addr: source.Addr(topics[0].Partitions[q.Partition].Leader), Number: upstream.CheckRoute}
	err = source.CallKafka(co, leader, func(conn *kafkasource.Conn) error {
		// The first fetch does not wait, since the partition may be empty.
		for wait := time.Duration(0); ; wait = upstream.FetchWait {
			err := tryCopy(conn, id, scan, fetch.MaxKafkaFetchBytes, wait)
			if err != nil || scan.Next >= scan.End || s.Now().Mono > until {
				return err
			}
		}
	})
	if f, _ := errors.AsType[failures.Failure](err); f.Kind.Unstorable() {
		scan.Blocker, err = f.Error(), nil
	}
	return scan, err
}

// CheckScan validates the arguments of ScanSource.
func CheckScan(spec wire.MirrorSpec, q mirrorcheck.Query) error {
	if !spec.FromKafka() || q.From < 0 || q.Partition < 0 {
		return host.Invalid("a scan needs a Kafka source, a partition and an offset")
	}
	return meta.CheckSpec(spec)
}

// tryCopy converts one fetch from scan.Next, and advances the scan. It blocks.
func tryCopy(conn *kafkasource.Conn, id wire.PartitionID, scan *mirrorcheck.Scan, bytes int32, wait time.Duration) error {
	at := kafkasource.Position{ID: id, Epoch: wire.NoEpoch, Offset: scan.Next, LastEpoch: wire.NoEpoch}
	resp, err := conn.Fetch([]kafkasource.Position{at}, bytes, wait)
	if err != nil {
		return err
	}
	defer resp.Release()
	switch r := &resp.Results[0]; r.Err {
	case nil, wire.CodeOutOfRange:
		c := kafkasource.Converter{ID: id, End: max(scan.Next, r.Start)}
		err = c.Read(r)
		scan.Next, scan.End = c.End, r.Stable
		return err
	case wire.CodeQuota:
		scan.End = math.MaxInt64 // unknown
		return nil
	default:
		return fmt.Errorf("cannot read it: %w", r.Err)
	}
}
