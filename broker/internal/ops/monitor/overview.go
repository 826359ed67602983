package monitor

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Reporter describes one broker for the console.
type Reporter struct {
	Node      *node.Node
	Data      *dataplane.Plane
	Server    *rpc.Server
	Events    *events.Buffer
	Queue     *work.Queue // for ServeOverview
	StartTook time.Duration
	ScrubRate func() int64
	Requests  func() int64 // so far, of all protocols
}

const (
	maxRecoveryLines = 50
	maxEvents        = 20
	maxEventBytes    = 32 << 10
)

// An Overview is a broker's health and totals. The page derives rates from two
// of them.
type Overview struct {
	Now     int64  `json:"now"`  // monotonic milliseconds
	Wall    int64  `json:"wall"` // Unix milliseconds
	Node    int32  `json:"node"`
	Cluster string `json:"cluster"`
	Version string `json:"version"`
	Address string `json:"address"`

	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons"`

	Start   uint64 `json:"start"` // number of this start
	Started int64  `json:"started"`

	Topics     int `json:"topics"`
	Partitions int `json:"partitions"`
	Offline    int `json:"offline"`
	Queued     int `json:"queued"`

	Counters    counters          `json:"counters"`
	Latency     latency           `json:"latency"` // of sampled produce requests
	Limits      []usage           `json:"limits"`
	Refused     []refusal         `json:"refused"`
	Directories []directory       `json:"directories"`
	Recovery    []string          `json:"recovery"`
	Events      []json.RawMessage `json:"events"`                // oldest first
	Pages       []string          `json:"pages,omitempty"`       // added by features
	RecordsOff  string            `json:"records_off,omitempty"` // why records are hidden
	ActionsOff  string            `json:"actions_off,omitempty"` // why nothing can be changed
	Session     bool              `json:"session,omitempty"`     // the user can log out
	User        string            `json:"user,omitempty"`
}

type counters struct {
	Records  int64 `json:"records"`
	BytesIn  int64 `json:"bytes_in"`
	BytesOut int64 `json:"bytes_out"`
	Requests int64 `json:"requests"`
}

// A latency is a cumulative histogram: Counts[i] samples took at most Bounds[i]
// seconds, and the last count is the total.
type latency struct {
	Bounds []float64 `json:"bounds"`
	Counts []int64   `json:"counts"`
}

func newLatency(l *mem.Latency) (s latency) {
	for _, bound := range mem.LatencyBounds {
		s.Bounds = append(s.Bounds, bound.Seconds())
	}
	counts, _ := l.Read()
	all := int64(0)
	for _, n := range counts {
		all += n
		s.Counts = append(s.Counts, all)
	}
	return s
}

type usage struct {
	Name string  `json:"name"`
	Unit string  `json:"unit"`
	Used float64 `json:"used"`
	Max  float64 `json:"max"`
}

type refusal struct {
	Why   string `json:"why"`
	Count int64  `json:"count"`
}

type directory struct {
	Path       string `json:"path"`
	Partitions int    `json:"partitions"`
	Total      int64  `json:"total"` // bytes; 0: unknown
	Free       int64  `json:"free"`
	Warn       int    `json:"warn"` // watermark in per cent
	Refuse     int    `json:"refuse"`
	Error      string `json:"error,omitempty"`
	Start      uint64 `json:"start"`
	Clean      bool   `json:"clean"`
}

// Overview returns the part that is the same for every caller. It may block on a disk.
func (rp *Reporter) Overview() *Overview {
	now, s := rp.Data.Now(), metrics.Summarize(rp.Node.Set().Partitions(), rp.Data.Now())
	id := rp.Node.ID()
	address := cmp.Or(rp.Node.ListenerAddr(id, coord.ListenerClient), rp.Node.ListenerAddr(id, coord.ListenerTLS))
	o := &Overview{
		Now: now.Mono.Milliseconds(), Wall: now.Wall,
		Node: int32(id), Cluster: rp.Node.Cluster().String(), Version: build.Version(), Address: address,
		Start: rp.Node.Dirs().Metadata().Start().Number, Started: now.Wall - now.Mono.Milliseconds(), Events: []json.RawMessage{},
		Topics: len(rp.Data.Image().Topics()), Partitions: rp.Node.Assigned(), Queued: s.Queued,
		Counters: counters{
			Records: rp.Data.Stats().Records, BytesIn: rp.Data.Stats().Bytes, BytesOut: rp.Data.Stats().FetchedBytes, Requests: rp.Requests(),
		},
		Latency: newLatency(rp.Server.Times().Of(wire.APIProduce)),
		Limits:  []usage{}, Refused: rp.refusals(), Directories: rp.directories(), Reasons: []string{}, Recovery: append([]string{}, rp.Node.Recovery()...),
	}
	if over := len(o.Recovery) - maxRecoveryLines; over > 0 {
		o.Recovery = o.Recovery[over:]
	}
	for _, l := range rp.usages() {
		if !math.IsNaN(l.Used) && !math.IsNaN(l.Max) {
			o.Limits = append(o.Limits, l)
		}
	}
	lines, _ := rp.Events.Newest(maxEventBytes)
	for line := range bytes.Lines(lines) {
		o.Events = append(o.Events, json.RawMessage(line))
	}
	o.Events = o.Events[max(len(o.Events)-maxEvents, 0):]
	is := Readiness(rp.Node, rp.Data.Admission)
	o.Ready, o.Reasons, o.Offline = is.Ready, is.Reasons, max(o.Partitions-s.InService, 0)
	return o
}

// ServeOverview is Overview for the console of another broker. It does not block.
func (rp *Reporter) ServeOverview(_ *admission.Caller, _ struct{}, done func(*Overview, error)) {
	respond := func() { done(rp.Overview(), nil) }
	if rp.Node.State() != node.Serving || !rp.Queue.Submit(respond, func() { done(nil, wire.CodeInternal) }) {
		done(nil, wire.CodeBusy)
	}
}

func (rp *Reporter) usages() []usage {
	return []usage{
		{"connections", "", float64(rp.Server.Stats().Conns), float64(rp.Data.Admission.Defaults().MaxConnections)},
		{"request memory", "bytes", float64(rp.Server.Budget.Used()), float64(rp.Server.Budget.Max())},
		{"file descriptors", "", metrics.OpenFiles(), metrics.MaxFiles()},
		{"waiting fetches", "", float64(rp.Data.Delayed()), float64(rp.Data.MaxDelayed)},
		{"queued jobs", "", float64(rp.Data.CPU().Len()), float64(rp.Data.CPU().Cap())},
	}
}

func (rp *Reporter) refusals() []refusal {
	all := []refusal{
		{"connections: invalid frames", rp.Server.Stats().BadFrames},
		{"connections: timed out", rp.Server.Stats().Timeouts},
		{"requests: internal errors", rp.Server.Stats().Panics},
	}
	for l := wire.NoLimit + 1; l < wire.NumLimits; l++ {
		if n := rp.Data.Admission.Refusals(l); n > 0 {
			all = append(all, refusal{"limit: " + l.String(), n})
		}
	}
	return all
}

func (rp *Reporter) directories() (all []directory) {
	for _, dir := range rp.Node.Dirs().Status() {
		path, d := dir.Path, dir.Open
		if d == nil {
			all = append(all, directory{Path: path, Error: dir.Err.Error()})
			continue
		}
		marks := rp.Data.Admission.Defaults().Watermarks
		s := directory{Path: path, Partitions: rp.Data.Image().Hosted(d.ID()), Start: d.Start().Number, Clean: d.Start().Clean, Warn: marks.Warn, Refuse: marks.Refuse}
		if err := d.Failed(); err != nil {
			s.Error = err.Error() // a failed disk might hang if queried
		} else if total, free, err := d.FS().Space(path); err == nil {
			s.Total, s.Free = total, free
		}
		all = append(all, s)
	}
	return all
}
