package metrics

import (
	"math"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
)

// Directories writes the metrics of the open data directories.
func Directories(w *Writer, set *repl.Set, now mem.Now) {
	dirs := set.DirStats()
	// A failed disk is not queried, since it might hang.
	online := func(name, help string, value func(*storage.Dir) float64) {
		w.Family(name, Gauge, help, "dir")
		for _, d := range dirs {
			if d.Dir.Failed() == nil {
				w.Sample(value(d.Dir), d.Dir.Path())
			}
		}
	}
	online("teralog_directory_slow", "1 while an fsync takes longer than flush-slow.", func(d *storage.Dir) float64 { return Bool(set.Slow(d)) })
	online("teralog_directory_free_bytes", "Free space for records, excluding the reserve.", func(d *storage.Dir) float64 {
		_, free, err := d.FS().Space(d.Path())
		return orUnknown(free, err)
	})
	online("teralog_directory_total_bytes", "Size of the file system, excluding blocks reserved for root.", func(d *storage.Dir) float64 {
		total, _, err := d.FS().Space(d.Path())
		return orUnknown(total, err)
	})
	online("teralog_directory_reserve_bytes", "Space set aside for a full disk; below the reserve setting once it has been used.", func(d *storage.Dir) float64 { return orUnknown(d.Reserved()) })
	online("teralog_directory_disk_queue", "I/O requests in progress on the directory's block device.", diskQueue)
	online("teralog_flush_running_seconds", "Age of the oldest running fsync, or 0.", func(d *storage.Dir) float64 { return set.Flushes(d, now).Running.Seconds() })
	online("teralog_flush_waiting", "Logs waiting for a flush.", func(d *storage.Dir) float64 { return float64(set.Flushes(d, now).Waiting) })
	w.Family("teralog_flush_seconds", Histogram, "Duration of fdatasync calls on logs.", "dir")
	for _, d := range dirs {
		w.Histogram(set.Flushes(d.Dir, now).Took, d.Dir.Path())
	}
	backgroundIO(w, dirs)
}

func backgroundIO(w *Writer, dirs []repl.DirStats) {
	each := func(name string, kind Kind, help string, value func(repl.DirStats) int64) {
		w.Family(name, kind, help, "dir")
		for _, d := range dirs {
			w.Sample(float64(value(d)), d.Dir.Path())
		}
	}
	each("teralog_dirty_bytes", Gauge, "Appended bytes not yet on disk, bounded by dirty-limit.", func(d repl.DirStats) int64 { return d.Dirty })
	each("teralog_writeback_bytes_total", Counter, "Bytes written back ahead of a flush.", func(d repl.DirStats) int64 { return d.Told })
	each("teralog_journal_syncs_total", Counter, "Rounds written to the journal, with one fdatasync each.",
		func(d repl.DirStats) int64 { return d.Dir.Journal().Stats().Rounds })
	each("teralog_journal_flushes_total", Counter, "Flushes of logs that the journal served.",
		func(d repl.DirStats) int64 { return d.Dir.Journal().Stats().Flushes })
	each("teralog_journal_bytes_total", Counter, "Bytes of the rounds written to the journal.",
		func(d repl.DirStats) int64 { return d.Dir.Journal().Stats().Bytes })
	each("teralog_journal_full_total", Counter, "Flushes that took their own fdatasync because the journal was full.",
		func(d repl.DirStats) int64 { return d.Dir.Journal().Stats().Full })
	each("teralog_journal_replayed_bytes", Gauge, "Bytes that the last start replayed from the journal.",
		func(d repl.DirStats) int64 { return d.Dir.Journal().Stats().Replayed })
	each("teralog_cold_read_bytes_total", Counter, "Bytes read from disk for lagging readers.", func(d repl.DirStats) int64 { return d.Cache.Cold })
	each("teralog_cache_dropped_bytes_total", Counter, "Bytes evicted from the page cache behind lagging readers.", func(d repl.DirStats) int64 { return d.Cache.Dropped })
	each("teralog_scrub_bytes_total", Counter, "Bytes verified by the scrub.", func(d repl.DirStats) int64 { return d.Cache.Scrubbed })
	each("teralog_scrub_passes_total", Counter, "Completed scrub passes.", func(d repl.DirStats) int64 { return d.ScrubPasses })
	each("teralog_scrub_unreadable_total", Counter, "Read errors met by the scrub.", func(d repl.DirStats) int64 { return d.ScrubFailed })
	each("teralog_scrub_pass_began_seconds", Gauge, "Unix time at which the latest scrub pass began, or 0.", func(d repl.DirStats) int64 { return d.Scrub.Began / 1000 })
	each("teralog_scrub_pass_ended_seconds", Gauge, "Unix time at which the latest scrub pass ended; 0 while it runs.", func(d repl.DirStats) int64 { return d.Scrub.Ended / 1000 })
}

func orUnknown(n int64, err error) float64 {
	if err != nil {
		return math.NaN()
	}
	return float64(n)
}
