package metrics

import (
	"strconv"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// MaxPartitionSeries bounds the partitions that get series of their own.
const MaxPartitionSeries = 16_384

// A Summary adds up the partitions that a broker hosts.
type Summary struct {
	InService     int
	DamagedRanges int
	Queued        int // tasks waiting in partition queues

	futureTimes                int
	queuedBytes, withheldBytes int64
	unflushed                  time.Duration
}

// Summarize adds up partitions.
func Summarize(partitions []*repl.Partition, now mem.Now) (s Summary) {
	for _, p := range partitions {
		v, stats := p.View(), p.Stats()
		if v.Err == nil {
			s.InService++
			if v.Flushed < v.End {
				s.unflushed = max(s.unflushed, now.Mono-v.Oldest)
			}
		}
		if wire.FutureTime(v.Log.GreatestTime(), v.Log.LastAppendTime()) {
			s.futureTimes++
		}
		s.DamagedRanges += len(v.Log.Damage())
		s.Queued += stats.Queued
		s.queuedBytes += stats.QueuedBytes
		s.withheldBytes += stats.Withheld
	}
	return s
}

// Partitions writes the metrics of the hosted partitions, which must be ordered by id.
func Partitions(w *Writer, all []*repl.Partition, now mem.Now) {
	s := Summarize(all, now)
	w.Gauge("teralog_partitions", "Partitions hosted on this broker.", float64(len(all)))
	w.Gauge("teralog_partitions_in_service", "Hosted partitions that are online.", float64(s.InService))
	w.Gauge("teralog_partitions_with_future_times", "Partitions with an event time more than an hour after their last append.", float64(s.futureTimes))
	w.Gauge("teralog_damaged_ranges", "Offset ranges known to be damaged on disk; /recovery lists them.", float64(s.DamagedRanges))
	w.Gauge("teralog_retention_withheld_bytes", "Expired bytes that retention keeps because the clock jumped.", float64(s.withheldBytes))
	w.Gauge("teralog_queued_batches", "Tasks waiting in partition queues.", float64(s.Queued))
	w.Gauge("teralog_queued_bytes", "Bytes waiting in partition queues.", float64(s.queuedBytes))
	w.Gauge("teralog_unflushed_seconds", "Age of the oldest record not yet flushed to disk, or 0.", s.unflushed.Seconds())

	all = all[:min(len(all), MaxPartitionSeries)]
	perTopic(w, all, "teralog_topic_append_batches_total", "Batches appended to the topic on this broker.", func(s repl.Stats) int64 { return s.Batches })
	perTopic(w, all, "teralog_topic_append_bytes_total", "Bytes appended to the topic on this broker.", func(s repl.Stats) int64 { return s.Bytes })
	perPartition(w, all, "teralog_partition_start_offset", "Log start offset.", func(p *repl.Partition) int64 { return int64(p.View().Start) })
	perPartition(w, all, "teralog_partition_committed_offset", "High watermark.", func(p *repl.Partition) int64 { return int64(p.View().Committed) })
	perPartition(w, all, "teralog_partition_end_offset", "Log end offset.", func(p *repl.Partition) int64 { return int64(p.View().End) })
	perPartition(w, all, "teralog_partition_bytes", "Size of the local log.", func(p *repl.Partition) int64 { return p.View().Log.Bytes() })
	perPartition(w, all, "teralog_partition_queued_bytes", "Bytes waiting to be appended.", func(p *repl.Partition) int64 { return p.Stats().QueuedBytes })
}

func perPartition(w *Writer, all []*repl.Partition, name, help string, value func(*repl.Partition) int64) {
	w.Family(name, Gauge, help, "topic", "partition")
	var digits [10]byte // strconv.Itoa would allocate for every partition
	for _, p := range all {
		w.Sample(float64(value(p)), p.Topic(), string(strconv.AppendInt(digits[:0], int64(p.ID().Partition), 10)))
	}
}

func perTopic(w *Writer, all []*repl.Partition, name, help string, value func(repl.Stats) int64) {
	w.Family(name, Counter, help, "topic")
	sum := int64(0)
	for i, p := range all {
		sum += value(p.Stats())
		if i+1 == len(all) || all[i+1].ID().Topic != p.ID().Topic {
			w.Sample(float64(sum), p.Topic())
			sum = 0
		}
	}
}
