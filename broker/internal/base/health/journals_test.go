package health_test

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

func TestJournalFindings(t *testing.T) {
	type phase struct {
		seconds          int
		served, refused  int64 // flushes per second
		missing, wipeDue bool
		wipes            int64 // per second
	}
	full, healthy := phase{seconds: 35, served: 50, refused: 50}, phase{seconds: 20, served: 100}
	burst := phase{seconds: 5, refused: 1000}
	for _, c := range []struct {
		name   string
		phases []phase
		want   []string
	}{
		{"stays full", []phase{full}, []string{"journal_full"}},
		{"recovers", []phase{full, healthy}, nil},
		{"load ends", []phase{full, {seconds: 20}}, nil},
		{"moments of fullness", []phase{burst, healthy, burst, healthy, burst, burst}, nil},
		{"few flushes refused", []phase{{seconds: 60, served: 99, refused: 1}}, nil},
		{"stays missing", []phase{{seconds: 35, missing: true}}, []string{"journal_unavailable"}},
		{"briefly missing", []phase{healthy, {seconds: 15, missing: true}}, nil},
		{"wipe is stuck", []phase{{seconds: 65, wipeDue: true}}, []string{"journal_not_wiped"}},
		{"wipe is slow", []phase{{seconds: 45, wipeDue: true}}, nil},
		{"wiped at last", []phase{{seconds: 65, wipeDue: true}, {seconds: 1, wipes: 1}}, nil},
		{"wipes follow each other", []phase{{seconds: 120, wipeDue: true, wipes: 1}}, nil},
		{"created at last", []phase{{seconds: 35, missing: true}, {seconds: 1}}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			var probe health.Journals
			var stats storage.JournalStats
			var now mem.Now
			for _, p := range c.phases {
				for range p.seconds {
					now.Mono += time.Second
					stats.Flushes += p.served
					stats.Full += p.refused
					stats.Wipes += p.wipes
					stats.Missing, stats.WipeDue = p.missing, p.wipeDue
					probe.Observe("data", stats, now.Mono)
				}
			}
			healthtest.Want(t, func(r *health.Report) { probe.Check(r, "data", stats) }, now, c.want...)
		})
	}
}
