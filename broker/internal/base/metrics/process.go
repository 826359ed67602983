package metrics

import (
	"fmt"
	"math"
	"os"
	"runtime/metrics"
	"strconv"
	"strings"

	"github.com/teralog/teralog/storage"
)

// Process writes the metrics of the process, the Go runtime and the host.
func Process(w *Writer) {
	w.Counter("process_cpu_seconds_total", "User and system CPU time.", cpuSeconds())
	w.Gauge("process_resident_memory_bytes", "Resident memory.", procBytes("/proc/self/status", "VmRSS:"))
	w.Gauge("process_open_fds", "Open file descriptors.", OpenFiles())
	w.Gauge("process_max_fds", "Limit on open file descriptors.", MaxFiles())
	w.Gauge("go_goroutines", "Goroutines.", runtimeValue("/sched/goroutines:goroutines"))
	w.Gauge("go_heap_bytes", "Bytes of heap objects, including garbage not yet swept.", runtimeValue("/memory/classes/heap/objects:bytes"))
	w.Counter("go_mallocs_total", "Heap objects allocated.", runtimeValue("/gc/heap/allocs:objects")+runtimeValue("/gc/heap/tiny/allocs:objects"))
	w.Counter("go_gc_cpu_seconds_total", "Estimated CPU time of the garbage collector, updated at each collection.", runtimeValue("/cpu/classes/gc/total:cpu-seconds"))
	w.Gauge("teralog_machine_dirty_bytes", "Dirty page cache of the whole host.", procBytes("/proc/meminfo", "Dirty:"))
	w.Gauge("teralog_machine_writeback_bytes", "Page cache of the whole host that is being written to disk.", procBytes("/proc/meminfo", "Writeback:"))
}

// OpenFiles returns the number of open file descriptors, or NaN.
func OpenFiles() float64 {
	const dir = "/proc/self/fd"
	// Recent kernels report the count as the directory's size.
	if st, err := os.Stat(dir); err == nil && st.Size() > 0 {
		return float64(st.Size())
	}
	names, err := os.ReadDir(dir)
	return orUnknown(int64(len(names)-1), err) // one belongs to the listing
}

func runtimeValue(name string) float64 {
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	switch v := samples[0].Value; v.Kind() {
	case metrics.KindUint64:
		return float64(v.Uint64())
	case metrics.KindFloat64:
		return v.Float64()
	}
	return math.NaN()
}

// procBytes returns a field of a /proc file that counts in KiB, or NaN.
func procBytes(path, name string) float64 {
	text, _ := os.ReadFile(path)
	return 1024 * fieldAfter(text, name)
}

// fieldAfter returns the number on the line that begins with name, or NaN.
func fieldAfter(text []byte, name string) float64 {
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == name {
			return orUnknown(strconv.ParseInt(fields[1], 10, 64))
		}
	}
	return math.NaN()
}

// diskQueue returns the requests in progress on the block device under d. It
// is NaN for a file system without one, such as an overlay.
func diskQueue(d *storage.Dir) float64 {
	st, err := os.Stat(d.Path())
	if err != nil {
		return math.NaN()
	}
	stats, _ := os.ReadFile("/proc/diskstats")
	return inProgress(string(stats), device(deviceID(st)))
}

// device splits a Linux device id into its major and minor numbers.
func device(n uint64) [2]string {
	return [2]string{fmt.Sprint(n>>8&0xfff | n>>32&^0xfff), fmt.Sprint(n&0xff | n>>12&0xffffff00)}
}

// inProgress returns the twelfth field of a device's line in /proc/diskstats.
func inProgress(stats string, device [2]string) float64 {
	for line := range strings.Lines(stats) {
		if fields := strings.Fields(line); len(fields) >= 12 && [2]string(fields) == device {
			return orUnknown(strconv.ParseInt(fields[11], 10, 64))
		}
	}
	return math.NaN()
}
