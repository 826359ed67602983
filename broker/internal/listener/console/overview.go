package console

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/internal/build"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const maxRecoveryLines = 50

const (
	maxEvents     = 20
	maxEventBytes = 32 << 10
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
func (b *Broker) Overview() *Overview {
	now, s := b.Data.Now(), metrics.Summarize(b.Set.Partitions(), b.Data.Now())
	o := &Overview{
		Now: now.Mono.Milliseconds(), Wall: now.Wall,
		Node: int32(b.Node), Cluster: b.Cluster.String(), Version: build.Version(), Address: b.address(),
		Start: b.Member.Dirs().Metadata().Start().Number, Started: now.Wall - now.Mono.Milliseconds(), Events: []json.RawMessage{},
		Topics: len(b.Data.Image().Topics()), Partitions: b.Member.Assigned(), Queued: s.Queued,
		Counters: counters{
			Records: b.Data.Stats().Records, BytesIn: b.Data.Stats().Bytes, BytesOut: b.Data.Stats().FetchedBytes, Requests: b.Requests(),
		},
		Latency: newLatency(&b.Server.Times().Calls[wire.APIProduce]),
		Limits:  []usage{}, Refused: refusals(b), Directories: b.directories(), Reasons: []string{}, Recovery: append([]string{}, b.Member.Recovery()...),
	}
	if over := len(o.Recovery) - maxRecoveryLines; over > 0 {
		o.Recovery = o.Recovery[over:]
	}
	for _, l := range usages(b) {
		if !math.IsNaN(l.Used) && !math.IsNaN(l.Max) {
			o.Limits = append(o.Limits, l)
		}
	}
	lines, _ := b.Events.Newest(maxEventBytes)
	for line := range bytes.Lines(lines) {
		o.Events = append(o.Events, json.RawMessage(line))
	}
	o.Events = o.Events[max(len(o.Events)-maxEvents, 0):]
	is := b.Readiness()
	o.Ready, o.Reasons, o.Offline = is.Ready, is.Reasons, max(o.Partitions-s.InService, 0)
	return o
}

func (b *Broker) overview(q *Query) (any, error) {
	o := b.Overview()
	o.RecordsOff, o.ActionsOff, o.User = b.recordsHidden(q.request), b.actionsOff(q.request), q.Caller.Principal
	for _, route := range b.featureRoutes() {
		if route.Page != "" && !slices.Contains(o.Pages, route.Page) {
			o.Pages = append(o.Pages, route.Page)
		}
	}
	return o, nil
}

func usages(b *Broker) []usage {
	return []usage{
		{"connections", "", float64(b.Server.Stats().Conns), float64(b.Data.Admission.Defaults().MaxConnections)},
		{"request memory", "bytes", float64(b.Server.Budget.Used()), float64(b.Server.Budget.Max())},
		{"file descriptors", "", metrics.OpenFiles(), metrics.MaxFiles()},
		{"waiting fetches", "", float64(b.Data.Delayed()), float64(b.Data.MaxDelayed)},
		{"queued jobs", "", float64(b.Data.CPU().Len()), float64(b.Data.CPU().Cap())},
	}
}

func refusals(b *Broker) []refusal {
	all := []refusal{
		{"connections: invalid frames", b.Server.Stats().BadFrames},
		{"connections: timed out", b.Server.Stats().Timeouts},
		{"requests: internal errors", b.Server.Stats().Panics},
	}
	for l := wire.NoLimit + 1; l < wire.NumLimits; l++ {
		if n := b.Data.Admission.Refusals(l); n > 0 {
			all = append(all, refusal{"limit: " + l.String(), n})
		}
	}
	return all
}

func (b *Broker) directories() (all []directory) {
	for _, dir := range b.Member.Dirs().Status() {
		path, d := dir.Path, dir.Open
		if d == nil {
			all = append(all, directory{Path: path, Error: dir.Err.Error()})
			continue
		}
		marks := b.Data.Admission.Defaults().Watermarks
		s := directory{Path: path, Partitions: b.Data.Image().Hosted(d.ID()), Start: d.Start().Number, Clean: d.Start().Clean, Warn: marks.Warn, Refuse: marks.Refuse}
		if err := d.Failed(); err != nil {
			s.Error = err.Error() // a failed disk might hang if queried
		} else if total, free, err := d.FS().Space(path); err == nil {
			s.Total, s.Free = total, free
		}
		all = append(all, s)
	}
	return all
}
