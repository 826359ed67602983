package sim

import (
	"context"
	"io"

	"github.com/teralog/teralog/sim/internal/torture"
)

// Kill is the command `teralog sim kill`.
func Kill(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return torture.Kill(ctx, args, in, out, notes)
}

// Torture is the command `teralog sim torture`.
func Torture(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return torture.Run(ctx, args, in, out, notes)
}

// A Footprint is the resource use of a broker.
type Footprint torture.Footprint

//go:generate sh ../internal/api/copytypes.sh internal/torture/report_gen.go

// A TortureReport decodes the output of `teralog sim torture -o json`.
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
