package compare

import (
	"errors"
	"fmt"
)

// A run is the report of a single workload, such as produce.
type run struct {
	Workload    string
	Asked       map[string]any
	AskedRate   float64 `json:"asked_rate"`
	Errors      float64
	Interrupted bool
	totals
	Intervals []interval
	Idle      *struct {
		BytesEach *float64 `json:"broker_bytes_each"`
	}
}

type totals struct {
	Rate      *float64                    `json:"records_per_second"`
	BrokerCPU *float64                    `json:"broker_cpu_seconds_per_gb"`
	ClientCPU *float64                    `json:"client_cpu_seconds_per_gb"`
	Latency   struct{ P50, P99 *float64 } `json:"latency_us"`
}

type interval struct {
	Seconds, Records, Bytes, P50, P99 float64

	BrokerCores float64 `json:"broker_cpu"`
	ClientCores float64 `json:"client_cpu"`
}

func (i interval) totals() totals {
	known := func(v float64) *float64 {
		if v == 0 || i.Bytes == 0 {
			return nil
		}
		return &v
	}
	secondsPerGB := i.Seconds / i.Bytes * 1e9
	t := totals{Rate: new(i.Records / i.Seconds), BrokerCPU: known(i.BrokerCores * secondsPerGB), ClientCPU: known(i.ClientCores * secondsPerGB)}
	t.Latency.P50, t.Latency.P99 = known(i.P50), known(i.P99)
	return t
}

// addRun adds a run as one sample or, if it is alone and long enough, one per second.
func (r *Results) addRun(d *run, alone bool) error {
	if d.Errors > 0 || d.Interrupted {
		return errors.New("the run failed or was interrupted")
	}
	load := fmt.Sprint(d.Asked, d.AskedRate)
	if earlier, ok := r.loads[d.Workload]; ok && earlier != load {
		return fmt.Errorf("its load differs from that of an earlier %q run; use one file per load", d.Workload)
	}
	r.loads[d.Workload] = load
	if d.Idle != nil {
		r.add("idle: memory per connection", "bytes", false, d.Idle.BytesEach)
		return nil
	}
	var samples []totals
	for _, i := range d.Intervals {
		if i.Seconds >= 0.5 {
			samples = append(samples, i.totals())
		}
	}
	if r.bySecond = alone && len(samples) >= MinSamples; !r.bySecond {
		samples = []totals{d.totals}
	}
	for _, s := range samples {
		r.add(d.Workload+": rate", "records/s", true, s.Rate)
		r.add(d.Workload+": broker CPU", "s/GB", false, s.BrokerCPU)
		r.add(d.Workload+": client CPU", "s/GB", false, s.ClientCPU)
		r.add(d.Workload+": P50", "µs", false, s.Latency.P50)
		r.add(d.Workload+": P99", "µs", false, s.Latency.P99)
	}
	return nil
}
