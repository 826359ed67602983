package plan

import (
	"fmt"
	"math"
)

// A Workload is the traffic to plan for.
type Workload struct {
	MessagesPerDay float64 `json:"messages_per_day"`
	Peak           float64 `json:"peak_factor"` // highest rate over average rate
	Replicas       int     `json:"replicas"`
	Readers        int     `json:"readers"` // of every record
	Retention      float64 `json:"retention_seconds"`
	LocalRetention float64 `json:"local_retention_seconds"` // if shorter, object storage is used
}

// Hardware describes one broker.
type Hardware struct {
	Cores       int     `json:"cores"`
	Network     float64 `json:"network_bytes_per_second"` // in each direction
	DiskRate    float64 `json:"disk_bytes_per_second"`
	Disk        float64 `json:"disk_bytes"`
	Utilization float64 `json:"utilization"` // share of each that may be used
}

// Costs are those of one record.
type Costs struct {
	Produce     float64 `json:"produce_cpu_seconds"`
	Replicate   float64 `json:"replicate_cpu_seconds"` // leader and follower, per follower
	Read        float64 `json:"read_cpu_seconds"`      // per reader
	StoredBytes float64 `json:"stored_bytes"`

	// For an event of the order service, OrderCPU replaces the costs of its write, its followers and one reader.
	// OrderBytes are those of time-outs, queue states and audit records, which are replicated but not counted as stored.
	OrderCPU   float64 `json:"order_cpu_seconds,omitempty"`
	OrderBytes float64 `json:"order_bytes,omitempty"`

	// SerialShare is the largest part of a broker's work that only one core at a time can do. 0: there is none.
	SerialShare float64 `json:"serial_share"`
}

// The serial shares of BENCHMARKS.md, "Many cores". A short run on the user's host cannot
// measure them, since it takes an execution trace and a profile.
const (
	SerialShareOfLog    = 0.054 // the busiest goroutine
	SerialShareOfOrders = 0.049 // a journal's round
)

// CPU returns the seconds that all brokers together spend on one record.
func (c Costs) CPU(replicas, readers int) float64 {
	if c.OrderCPU > 0 {
		return c.OrderCPU + float64(max(readers-1, 0))*c.Read
	}
	return c.Produce + float64(replicas-1)*c.Replicate + float64(readers)*c.Read
}

// A Need is a cluster's demand for one resource.
type Need struct {
	Resource string  `json:"resource"`
	Amount   float64 `json:"amount"`
	Unit     string  `json:"unit"`
	Brokers  float64 `json:"brokers"` // that supply it; a whole number
}

// A Cluster is the size that a workload needs.
type Cluster struct {
	PeakRate    float64 `json:"peak_records_per_second"`
	Needs       []Need  `json:"needs"`
	ObjectBytes float64 `json:"object_storage_bytes"`
	Brokers     float64 `json:"brokers"`
	LimitedBy   string  `json:"limited_by"`

	MaxCores float64 `json:"max_cores_per_broker,omitempty"` // that a broker can keep busy, whatever its host has; 0: any number
	Advice   string  `json:"advice"`                         // what adds capacity
}

// Size returns the smallest cluster that carries the peak of w. A replicated
// cluster does so with one broker down.
func Size(w Workload, h Hardware, c Costs) Cluster {
	average, replicas, readers := w.MessagesPerDay/(24*60*60), float64(w.Replicas), w.Readers
	s := Cluster{PeakRate: average * w.Peak, Brokers: replicas, LimitedBy: "replicas"}
	if w.LocalRetention < w.Retention {
		// Segments are uploaded when they are sealed, so the store holds the local period too.
		s.ObjectBytes = average * c.StoredBytes * w.Retention
		readers++
	}
	spare := min(replicas-1, 1)
	need := func(resource string, amount, perBroker float64, unit string, scale float64) {
		brokers := math.Ceil(amount / (perBroker * h.Utilization))
		s.Needs = append(s.Needs, Need{resource, amount / scale, unit, brokers})
		if brokers+spare > s.Brokers {
			s.Brokers, s.LimitedBy = brokers+spare, resource
		}
	}
	traffic, written := s.PeakRate*c.StoredBytes, s.PeakRate*(c.StoredBytes+c.OrderBytes)
	cores := float64(h.Cores)
	if c.SerialShare > 0 {
		s.MaxCores = math.Floor(1 / c.SerialShare)
		cores = min(cores, s.MaxCores)
	}
	need("CPU", s.PeakRate*c.CPU(w.Replicas, readers), cores, "cores", 1)
	need("network in", written*replicas, h.Network, "Gbit/s", Gigabit)
	need("network out", written*(replicas-1)+traffic*float64(readers), h.Network, "Gbit/s", Gigabit)
	need("disk writes", written*replicas, h.DiskRate, "GB/s", 1e9)
	need("disk space", average*c.StoredBytes*replicas*min(w.LocalRetention, w.Retention), h.Disk, "TB", 1e12)
	s.Advice = s.advise(float64(h.Cores))
	return s
}

func (s *Cluster) advise(cores float64) string {
	switch {
	case s.LimitedBy != "CPU":
		return "More cores would not make the cluster smaller."
	case s.MaxCores == 0:
		return "More brokers help, and so do more cores."
	case cores < s.MaxCores:
		return fmt.Sprintf("More brokers help, and so do more cores, up to about %g in a broker.", s.MaxCores)
	}
	return fmt.Sprintf("More brokers help and more cores do not, since a broker can use an estimated %g.", s.MaxCores)
}

// Gigabit is in bytes.
const Gigabit = 1e9 / 8
