package torture

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/teralog/teralog/sim/internal/output"
)

// A TortureReport is the output of `teralog sim torture -o json`.
type TortureReport struct {
	Seed     uint64             `json:"seed"`
	Seconds  float64            `json:"seconds"`
	Faults   map[string]int     `json:"faults"`
	Longest  map[string]float64 `json:"longest_seconds"` // of each kind of fault, until recovery
	Hostile  map[string]int64   `json:"hostile"`         // connections, by what they do
	Sent     int64              `json:"sent"`            // records, as all that follows
	Acked    int64              `json:"acknowledged"`
	Failed   int64              `json:"failed"`
	Doubtful int64              `json:"in_doubt"`
	Bytes    int64              `json:"bytes"` // of values
	Read     int64              `json:"read"`
	Behind   int64              `json:"read_from_behind"` // of these
	ReadBack int64              `json:"read_back"`
	Lost     map[string]int64   `json:"acknowledged_lost"` // to power cuts and failed fsyncs, by flush mode
	Created  int64              `json:"topics_created"`    // beside those that last
	Deleted  int64              `json:"topics_deleted"`

	Workloads map[string]string `json:"workloads,omitempty"` // what each additional workload did

	// Stalls has the longest time without service, by lasting fault and workload.
	Stalls map[string]map[string]float64 `json:"longest_stall_seconds,omitempty"`

	Before    Footprint      `json:"before"`
	After     Footprint      `json:"after"`
	Anomalies map[string]int `json:"anomalies"` // that the checker found, by kind
	Verdict   string         `json:"verdict"`   // "nothing wrong", or what is
}

// summarize fills in what the run has counted.
func (t *torture) summarize(err error) {
	r := &t.result
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	c := &t.h.counts
	r.Seed, r.Seconds, r.Lost, r.Hostile = t.seed, time.Since(t.begun).Seconds(), t.losses.gone, t.hostile.counts()
	r.Sent, r.Acked, r.Failed, r.Doubtful, r.Bytes = c.sent, c.acked, c.failed, c.doubtful, c.bytes
	r.Read, r.Behind, r.Created, r.Deleted = c.read, c.behind, c.created, c.deleted
	r.Verdict = output.Verdict(err)
	t.show.Clear()
}

func (r *TortureReport) report(out io.Writer, asJSON bool, faults []*fault) error {
	if asJSON {
		return output.JSON(out, r)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) {
		fmt.Fprintf(w, "%s\t%s\n", name, fmt.Sprintf(format, args...))
	}
	row("torture", "seed %d, %.1f s", r.Seed, r.Seconds)
	row("records", "%d acknowledged of %d sent (%.0f MB), %d failed, %d in doubt", r.Acked, r.Sent, float64(r.Bytes)/1e6, r.Failed, r.Doubtful)
	row("read", "%d during the run, %d of them by lagging readers; %d read back", r.Read, r.Behind, r.ReadBack)
	for _, k := range faults {
		row(k.kind, "%d times, recovered after %.1f s at most", r.Faults[k.kind], r.Longest[k.kind])
	}
	for _, k := range siteFaults {
		if stalls, ok := r.Stalls[k.kind]; ok {
			row("writes stopped", "%.1f s at most after a %s", stalls["produce"], k.kind)
		}
	}
	var kinds []string
	for _, k := range hostileKinds {
		kinds = append(kinds, fmt.Sprintf("%s %d", k.name, r.Hostile[k.name]))
	}
	row("hostile connections", "%s", strings.Join(kinds, ", "))
	row("topics beside", "%d created, %d deleted", r.Created, r.Deleted)
	row("acknowledged and lost", "sync %d, interval %d, async %d", r.Lost["sync"], r.Lost["interval"], r.Lost["async"])
	for _, name := range slices.Sorted(maps.Keys(r.Workloads)) {
		row(name, "%s", r.Workloads[name])
	}
	row("the broker", "before\tat rest after")
	row("  descriptors", "%d\t%d, of these %d of logs and %d sockets", r.Before.Descriptors, r.After.Descriptors, r.After.Logs, r.After.Sockets)
	row("  goroutines", "%d\t%d", r.Before.Goroutines, r.After.Goroutines)
	row("  resident", "%d MB\t%d MB", r.Before.Resident/1e6, r.After.Resident/1e6)
	row("verdict", "%s", r.Verdict)
	r.writeStalls(w)
	return w.Flush()
}

func (r *TortureReport) addStalls(fault string, stalls map[string]time.Duration) {
	if r.Stalls == nil {
		r.Stalls = map[string]map[string]float64{}
	}
	if r.Stalls[fault] == nil {
		r.Stalls[fault] = map[string]float64{}
	}
	for workload, stall := range stalls {
		r.Stalls[fault][workload] = max(r.Stalls[fault][workload], stall.Seconds())
	}
}

// writeStalls writes a row for each lasting fault, with a column for each workload.
func (r *TortureReport) writeStalls(w io.Writer) {
	var columns []string
	for _, f := range slices.Concat(lastingFaults, siteFaults) {
		stalls := r.Stalls[f.kind]
		if len(stalls) == 0 {
			continue
		}
		if columns == nil {
			columns = slices.Sorted(maps.Keys(stalls))
			fmt.Fprintf(w, "\nlongest stall (s)\t%s\n", strings.Join(columns, "\t"))
		}
		fmt.Fprint(w, f.kind)
		for _, workload := range columns {
			fmt.Fprintf(w, "\t%.1f", stalls[workload])
		}
		fmt.Fprintln(w)
	}
}

// progress tells a person each second how far it is.
func (t *torture) progress(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		passed := time.Since(t.begun)
		t.h.mu.Lock()
		c := t.h.counts
		t.h.mu.Unlock()
		t.show.Say("%6.1f s %12d acknowledged %12d read   %s", passed.Seconds(), c.acked, c.read, *t.doing.Load())
		t.show.Bar("torture", min(1, passed.Minutes()/t.minutes))
	}
}
