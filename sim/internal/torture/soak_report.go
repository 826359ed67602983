package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/sim/internal/output"
)

const (
	ackChart     = "From a write to its acknowledgement (ms)"
	invoiceChart = "From an order to its committed invoice (ms)"
	queueChart   = "From a payment to the queue's worker (ms)"
	timeoutChart = "Lateness of time-outs (ms)"
)

// A soakReport is the outcome of `teralog sim soak`.
type soakReport struct {
	Seconds float64    `json:"seconds"`
	Notes   []soakNote `json:"notes"`
	Verdict string     `json:"verdict"`
}

type soakNote struct {
	Name string `json:"name"`
	Text string `json:"text"`
}

func (s *soak) elapsed() time.Duration { return time.Since(s.t.begun) }

func (s *soak) say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.t.show.Say("%5.0f s  %s", s.elapsed().Seconds(), fmt.Sprintf(format, args...))
}

// note adds a row to the report.
func (s *soak) note(name, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.say("%s: %s", name, text)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.result.Notes = append(s.result.Notes, soakNote{name, text})
}

// check makes err, if any, a finding. The run goes on, and fails at its end.
func (s *soak) check(what string, err error) {
	if err != nil && len(s.t.h.violations()) < maxWrong {
		s.say("FINDING: %s: %v", what, err)
		s.t.h.violate("at %.0f s, %s: %v", s.elapsed().Seconds(), what, err)
	}
}

func (s *soak) sampleInterval() time.Duration { return max(10*time.Second, s.length/180) }

// sampleLatency charts latencies, shows the progress and renews the page, until ctx ends.
func (s *soak) sampleLatency(ctx context.Context) {
	o := &s.orders
	for task.Sleep(ctx, s.sampleInterval()) {
		p99 := s.charts.CloseWindow(s.elapsed())
		s.say("%d placed (P99 %d ms), %d invoiced (%d ms), %d shipped (%d ms), %d timed out (%d ms)",
			o.acked.Count(ledger.Placed), p99[ackChart].Milliseconds(),
			o.followed.Count(ledger.Invoiced), p99[invoiceChart].Milliseconds(),
			o.handled.Count(ledger.Shipped), p99[queueChart].Milliseconds(),
			o.followed.Count(ledger.Expired), p99[timeoutChart].Milliseconds())
		s.check("the report", s.writePage())
	}
}

// sampleResources runs until ctx ends. It is apart from sampleLatency, since busy brokers hold it up.
func (s *soak) sampleResources(ctx context.Context) {
	for task.Sleep(ctx, s.sampleInterval()) {
		s.sampleBrokers(ctx, s.primary)
		s.sampleBrokers(ctx, s.standby)
		s.sampleDisk(ctx, "Object store (MiB)", "MinIO", s.storeDir())
	}
}

// metrics returns those of the broker with index i, or none if it is meant to be down.
func (s *soakSite) metrics(ctx context.Context, i int) (map[string]float64, error) {
	if !s.serving[i].Load() {
		return nil, nil
	}
	return bench.ReadPage(ctx, fmt.Sprintf("%s@%s:%s", url.UserPassword(s.login.User, s.login.Password), s.hosts[i].IP(), soakHTTPPort))
}

func (s *soak) sampleBrokers(ctx context.Context, site *soakSite) {
	for i, n := range site.nodes {
		page, err := site.metrics(ctx, i)
		if err != nil || page == nil {
			continue
		}
		name := fmt.Sprint(site.name, " ", n.id)
		s.charts.Add("Heap (MiB)", name, s.elapsed(), page["go_heap_bytes"]/(1<<20))
		s.charts.Add("Descriptors", name, s.elapsed(), page["process_open_fds"])
		s.charts.Add("Goroutines", name, s.elapsed(), page["go_goroutines"])
		s.charts.Add("CPU time of the process (s)", name, s.elapsed(), page["process_cpu_seconds_total"])
		s.sampleDisk(ctx, "Disk (MiB)", name, n.data())
	}
}

// sampleDisk charts allocated blocks, which include preallocation and files that a broker has forgotten.
func (s *soak) sampleDisk(ctx context.Context, chart, name, dir string) {
	out, _ := exec.CommandContext(ctx, "du", "-sk", "--", dir).Output() // if a file vanishes, it fails but has a total
	var kib float64
	if _, err := fmt.Sscan(string(out), &kib); err == nil {
		s.charts.Add(chart, name, s.elapsed(), kib/1024)
	}
}

func (s *soak) summary() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "soak\t%d partitions, %d orders a second, %.0f s\n", s.partitions, s.orders.rate, s.elapsed().Seconds())
	for _, n := range s.result.Notes {
		fmt.Fprintf(w, "%s\t%s\n", n.Name, n.Text)
	}
	fmt.Fprintf(w, "verdict\t%s\n", cmp.Or(s.result.Verdict, "not finished"))
	w.Flush()
	return text.String()
}

func (s *soak) writePage() error {
	return os.WriteFile(s.html, s.charts.Page("Teralog soak run", s.summary()), 0o644)
}

// report writes the page and the result of a run that has ended with outcome.
func (s *soak) report(out io.Writer, asJSON bool, outcome error) error {
	s.charts.CloseWindow(s.elapsed())
	s.result.Seconds = s.elapsed().Seconds()
	s.result.Verdict = output.Verdict(outcome)
	if asJSON {
		return errors.Join(s.writePage(), output.JSON(out, &s.result))
	}
	_, err := io.WriteString(out, s.summary())
	return errors.Join(s.writePage(), err)
}
