package admin

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/internal/rules/clusterhealth"
	"github.com/teralog/teralog/wire"
)

// Health adds the findings of every broker to those about the cluster. Like
// DescribeCluster it responds without a quorum.
func (s *Service) Health(done func(*wire.HealthResponse)) {
	s.describe(true, func(d *wire.DescribeClusterResponse, queries []*query) {
		all := clusterhealth.Findings(d)
		for i, q := range queries {
			if all = append(all, q.findings...); q.findingsErr != nil && d.Nodes[i].Up {
				all = append(all, unchecked(q.node, q.findingsErr))
			}
		}
		slices.SortStableFunc(all, func(a, b wire.Finding) int { return cmp.Compare(b.Severity, a.Severity) })
		done(&wire.HealthResponse{Cluster: *d, Findings: all})
	})
}

func unchecked(node wire.NodeID, err error) wire.Finding {
	return wire.Finding{Kind: "not_checked", Severity: wire.SeverityProblem, Node: node,
		Cause: fmt.Sprintf("it did not report its findings: %v", err), Command: "teralog events"}
}

// AddClusterFindings adds the findings about the cluster that need no request to
// another broker. It leaves them to the controller, if there is one.
func (s *Service) AddClusterFindings(r *health.Report) {
	if controller := s.Node.Coord().Controller(); controller == r.Node || controller == wire.NoNode {
		image := s.Node.Image()
		for _, f := range clusterhealth.Findings(s.description(image, controller, s.nodeQueries(image))) {
			r.Add(f)
		}
	}
}
