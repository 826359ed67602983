package loadgen

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// takenSoFar counts from the start of the machine; what cannot be read is 0.
func takenSoFar() Taken {
	stat, _ := os.ReadFile("/proc/stat")
	vmstat, _ := os.ReadFile("/proc/vmstat")
	return parseTaken(string(stat), string(vmstat), os.Getpagesize())
}

// parseTaken reads those two files as proc(5) describes them.
func parseTaken(stat, vmstat string, page int) Taken {
	const steal, ticks = 8, 100 // its column, and USER_HZ
	return Taken{float64(column(stat, "cpu", steal)) / ticks, column(vmstat, "pgsteal_file", 1) * int64(page)}
}

// column returns the nth number behind the name that a line of text begins with, or 0.
func column(text, name string, n int) (v int64) {
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, name+" ") {
			continue
		}
		if fields := strings.Fields(line); n < len(fields) {
			v, _ = strconv.ParseInt(fields[n], 10, 64)
		}
	}
	return v
}

func (t Taken) since(old Taken) Taken {
	return Taken{max(t.Stolen-old.Stolen, 0), max(t.Reclaimed-old.Reclaimed, 0)}
}

// text says what is worth a word of a time of so many seconds: a fiftieth of a core, 10 MB
// a second. It is empty if nothing is.
func (t Taken) text(seconds float64) string {
	var parts []string
	seconds = max(seconds, 1) // one tick in a short time says nothing
	if t.Stolen >= seconds/50 {
		parts = append(parts, fmt.Sprintf("%.2f CPU s stolen by the host", t.Stolen))
	}
	if float64(t.Reclaimed) >= seconds*10e6 {
		parts = append(parts, Thousands(t.Reclaimed/1e6)+" MB of cache reclaimed")
	}
	return strings.Join(parts, ", ")
}

// Significant is that of the whole run.
func (r *Result) Significant() string {
	text := r.Taken.text(r.Seconds)
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%s in %.1f s", text, r.Seconds)
}
