package demo

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/teralog/teralog/bench/internal/loadgen"
)

// A step is one row of the table at the end.
type step struct {
	Name     string  `json:"name"`
	Expected string  `json:"expected"`
	Found    string  `json:"found"`
	OK       bool    `json:"ok"`
	Records  int64   `json:"records,omitempty"`
	Bytes    int64   `json:"bytes,omitempty"`
	Seconds  float64 `json:"seconds,omitempty"`
	P50      int64   `json:"ack_p50_us,omitempty"`
	P99      int64   `json:"ack_p99_us,omitempty"`

	// Failover is the longest wait for an acknowledgement after a leader was killed.
	Failover int64 `json:"failover_ms,omitempty"`
	// Stall is the time that orders took from end to end when a broker was cut off.
	Stall int64 `json:"stall_ms,omitempty"`
}

// add notes a row; expected and found are compared as text.
func (d *demo) add(s step, expected, found string) {
	s.Expected, s.Found, s.OK = expected, found, expected == found
	d.steps = append(d.steps, s)
}

func (d *demo) report(out io.Writer, format string) error {
	d.say("")
	bad := 0
	for _, s := range d.steps {
		if !s.OK {
			bad++
		}
	}
	if format == "json" {
		if err := loadgen.WriteJSON(out, d.steps); err != nil {
			return err
		}
	} else {
		d.table(out)
	}
	if bad > 0 {
		return fmt.Errorf("%d of %d checks failed", bad, len(d.steps))
	}
	return nil
}

func (d *demo) table(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CHECK\t\tFOUND\tEXPECTED\tRECORDS/S\tMB/S\tACK P50\tACK P99")
	for _, s := range d.steps {
		mark := "ok"
		if !s.OK {
			mark = "DIFFERS"
		}
		rate, volume, p50, p99 := "", "", "", ""
		if s.Seconds > 0 {
			rate = fmt.Sprintf("%.0f", float64(s.Records)/s.Seconds)
			if s.Bytes > 0 {
				volume = fmt.Sprintf("%.1f", float64(s.Bytes)/1e6/s.Seconds)
			}
		}
		if s.P99 > 0 {
			p50 = fmt.Sprintf("%.2f ms", float64(s.P50)/1e3)
			p99 = fmt.Sprintf("%.2f ms", float64(s.P99)/1e3)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", s.Name, mark, s.Found, s.Expected, rate, volume, p50, p99)
	}
	w.Flush()
	fmt.Fprintln(out)
	for _, s := range d.steps {
		if s.Failover > 0 {
			fmt.Fprintf(out, "failover time: %d ms, the longest wait for an acknowledgement (%s)\n", s.Failover, s.Name)
		}
		if s.Stall > 0 {
			fmt.Fprintf(out, "stall: %d ms, until all orders were served without the broker (%s)\n", s.Stall, s.Name)
		}
	}
}
