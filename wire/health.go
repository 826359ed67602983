package wire

// A Severity says how much a Finding matters.
type Severity uint8

// The severities.
const (
	SeverityWarning Severity = 0 // needs attention, but the cluster counts as healthy
	SeverityProblem Severity = 1 // service or redundancy is lost
)

// String returns "warning" or "problem".
func (s Severity) String() string {
	if s == SeverityWarning {
		return "warning"
	}
	return "problem"
}

// A Finding is one thing that is wrong with a cluster.
type Finding struct {
	Kind     string // a stable name such as disk_full; docs/monitor/findings.md lists them
	Severity Severity
	Node     NodeID // the broker that reports it; NoNode if it is about the cluster
	Cause    string
	Command  string // a shell command that fixes it or shows the next step; may be empty
}

// HealthRequest asks any broker for the findings of the whole cluster. On the
// peer listener it asks for those of one broker.
//
//wire:api 65 memory=1
type HealthRequest struct{}

// HealthResponse has the findings, problems first.
type HealthResponse struct {
	Cluster  DescribeClusterResponse // zero on the peer listener
	Findings []Finding
}
