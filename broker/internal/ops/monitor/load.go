package monitor

import (
	"runtime"
	"runtime/metrics"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/repl"
)

// maxRunnable is the run queue per processor at which the CPUs count as saturated.
const maxRunnable = 16

// DiskLoad returns the share of dirtyLimit in use on the busiest directory. Slow
// flushes come in bursts, so they shed only low-priority topics.
func DiskLoad(set *repl.Set, dirtyLimit int64) (load float64) {
	for _, d := range set.DirStats() {
		if d.Dir.Failed() != nil {
			continue
		}
		if dirtyLimit > 0 {
			load = max(load, float64(d.Dirty)/float64(dirtyLimit))
		}
		if set.Slow(d.Dir) {
			load = max(load, admission.ShedLow)
		}
	}
	return load
}

// CPULoad is 0 unless the CPUs are saturated, which counts like a slow flush.
func CPULoad() float64 {
	s := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(s)
	if s[0].Value.Kind() == metrics.KindUint64 && s[0].Value.Uint64() >= uint64(maxRunnable*runtime.GOMAXPROCS(0)) {
		return admission.ShedLow
	}
	return 0
}
