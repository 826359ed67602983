package health

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxListed     = 5 // findings of one kind and severity; the rest are only counted
	maxCauseRunes = 1000
)

// A Report holds one broker's findings at one moment. It belongs to one goroutine.
type Report struct {
	Node wire.NodeID
	Now  mem.Now

	classes []*class
}

// A class is the findings of one kind and severity.
type class struct {
	kind     string
	severity wire.Severity
	count    int
	listed   []wire.Finding // the first by cause, so that the order of a probe does not show
}

// Problem adds a finding that makes the cluster unhealthy. kind is listed in
// docs/monitor/findings.md, and users' text in command has passed through Quote.
func (r *Report) Problem(kind, cause, command string) {
	r.Add(wire.Finding{Kind: kind, Severity: wire.SeverityProblem, Node: r.Node, Cause: cause, Command: command})
}

// Blocked adds a finding for work that fails with err. It is only a warning if the cause is a user's
// rights, quotas or settings, so that one team cannot hold up the operator's restarts.
func (r *Report) Blocked(err error, kind, cause, command string) {
	switch wire.CodeOf(err) {
	case wire.CodeDenied, wire.CodeQuota, wire.CodePartitionQuota, wire.CodeTooLarge, wire.CodeInvalidSetting, wire.CodeTopicExists:
		r.Warning(kind, cause, command)
	default:
		r.Problem(kind, cause, command)
	}
}

// Warning is like Problem, but the cluster stays healthy.
func (r *Report) Warning(kind, cause, command string) {
	r.Add(wire.Finding{Kind: kind, Severity: wire.SeverityWarning, Node: r.Node, Cause: cause, Command: command})
}

// Add adds a finding.
func (r *Report) Add(f wire.Finding) {
	i := slices.IndexFunc(r.classes, func(c *class) bool { return c.kind == f.Kind && c.severity == f.Severity })
	if i < 0 {
		i = len(r.classes)
		r.classes = append(r.classes, &class{kind: f.Kind, severity: f.Severity})
	}
	f.Cause = fmt.Sprintf("%.*s", maxCauseRunes, f.Cause)
	c := r.classes[i]
	c.count++
	c.listed = append(c.listed, f)
	slices.SortFunc(c.listed, func(a, b wire.Finding) int { return cmp.Compare(a.Cause, b.Cause) })
	c.listed = c.listed[:min(c.count, maxListed)]
}

// Findings returns a few findings of each kind, and one that counts the rest.
func (r *Report) Findings() (all []wire.Finding) {
	for _, c := range r.classes {
		all = append(all, c.listed...)
		if more := c.count - len(c.listed); more > 0 {
			all = append(all, wire.Finding{Kind: c.kind, Severity: c.severity, Node: r.Node, Cause: fmt.Sprintf("%d more of this kind", more)})
		}
	}
	return all
}

// WriteMetrics writes the number of findings by kind and severity.
func (r *Report) WriteMetrics(w *metrics.Writer) {
	w.Family("teralog_health_findings", metrics.Gauge, "This broker's findings in cluster health, by kind and severity. The controller adds those about the cluster.", "kind", "severity")
	for _, c := range r.classes {
		w.Sample(float64(c.count), c.kind, c.severity.String())
	}
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9@_./:-]+$`)

// Quote returns a name as the last argument of a command, for a POSIX shell.
func Quote(name string) string {
	word := name
	if !plainWord.MatchString(name) {
		word = "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	if strings.HasPrefix(name, "-") {
		return "-- " + word
	}
	return word
}
