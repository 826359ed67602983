package dataplane

import (
	"math/rand/v2"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/mem"
)

// Stats are a plane's totals since the start.
type Stats struct {
	Batches, Bytes, Records int64 // produced
	FetchedBytes            int64
}

// Stats returns the current totals.
func (d *Plane) Stats() Stats {
	c := &d.count
	return Stats{c.batches.Load(), c.bytes.Load(), c.records.Load(), c.fetched.Load()}
}

func (d *Plane) pickShard() int { return rand.IntN(len(d.shards)) }

// VerifyTime returns how long timed produce requests took to check.
func (d *Plane) VerifyTime() *mem.Latency { return &d.verify }

// WriteMetrics writes the metrics of the data path.
func (d *Plane) WriteMetrics(w *metrics.Writer) {
	d.Dedup.WriteMetrics(w)
	s := d.Stats()
	w.Counter("teralog_produce_batches_total", "Batches produced successfully, including duplicates.", float64(s.Batches))
	w.Counter("teralog_produce_bytes_total", "Bytes of produced batches, as stored.", float64(s.Bytes))
	w.Counter("teralog_produce_records_total", "Records in produced batches.", float64(s.Records))
	w.Counter("teralog_fetch_bytes_total", "Bytes of batches in fetch responses.", float64(s.FetchedBytes))
	w.Counter("teralog_fetch_records_total", "Records in fetch responses, counted by their offsets, so including transaction markers and compacted gaps.", float64(d.count.fetchedRecords.Load()))
	w.Counter("teralog_lookup_read_bytes_total", "Bytes of batches that fetches with a filter have examined.", float64(d.count.searched.Load()))
	w.Counter("teralog_follower_fetch_bytes_total", "Bytes of batches that this broker served to consumers as a follower.", float64(d.count.followerBytes.Load()))
	w.Counter("teralog_follower_referrals_total", "Times that this broker referred a partition's consumer to a follower in its rack.", float64(d.count.referred.Load()))
	w.Counter("teralog_follower_refusals_total", "Times that this broker sent a consumer with a rack back to a partition's leader.", float64(d.count.sentBack.Load()))
	w.Gauge("teralog_response_memory_bytes", "Memory held by fetch responses that clients have yet to read.", float64(d.Responses.Used()))
	w.Gauge("teralog_parked_fetches", "Fetches waiting for records.", float64(d.Delayed()))
	w.Gauge("teralog_fetch_session_partitions", "Partition slots reserved by consumer fetch sessions.", float64(d.watches.Used()))
	w.Counter("teralog_cold_pause_seconds_total", "Time for which reads from disk have paused, because they were slowing writes down.", time.Duration(d.backoff.paused.Load()).Seconds())
	d.writeTopicMetrics(w)
}

// Load returns the greatest share in use of the request memory and the worker queues.
func (d *Plane) Load() float64 {
	share := func(q *work.Queue) float64 { return float64(q.Len()) / float64(q.Cap()) }
	load := max(float64(d.Memory.Used())/float64(d.Memory.Max()), share(d.cpu), share(d.validators))
	for _, dir := range d.disks.Dirs() {
		if dir.Failed() == nil {
			load = max(load, share(d.IO(dir)))
		}
	}
	return load
}
