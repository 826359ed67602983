package ops

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

func erasures(s *Services) *erasure.Service { return s.Erasures }

var erasureOps = []*Operation{
	{Name: "erasure.list", Open: true, Note: "erasures with a topic without `describe` are left out. The names of backups need `describe` on the cluster", Level: feature.Erasures, subject: "an erasure",
		native: via(erasures, (*erasure.Service).List), actions: []any{wire.ErasureList}, check: on(checkListErasures)},
	{Name: "erasure.plan", Needs: Rights{Topic: read}, Level: feature.Erasures, subject: "an erasure",
		native: via(erasures, (*erasure.Service).Plan), actions: []any{wire.ErasurePlan}, check: on(needErasedTopics)},
	{Name: "erasure.check", Needs: Rights{Topic: read}, Note: "handlers ask before they write a retry or a dead letter",
		native: via(erasures, (*erasure.Service).Check), actions: []any{wire.ErasureCheck}, check: on(checkErased)},
	{Name: "erasure.create", Needs: Rights{Topic: remove}, Note: "also on a restored copy with matches; `read` on all topics with copies, and `write` to cancel delayed records",
		Audit: "erasure.create", Level: feature.Erasures, subject: "an erasure",
		native: via(erasures, (*erasure.Service).Add), actions: []any{wire.ErasureAdd}, check: on(checkAddErasure)},
}

func checkListErasures(c *check, _ *wire.ErasureRequest) {
	filter(c, func(r *wire.ErasureResponse) {
		r.Erasures = without(r.Erasures, func(e wire.Erasure) bool {
			return slices.ContainsFunc(e.Topics, func(name string) bool { return c.hides(topic, name) })
		})
		if !c.hides(cluster, "") {
			return
		}
		for _, e := range r.Erasures {
			for i, s := range e.Statements {
				if strings.HasPrefix(s.Subject, "backup ") || strings.HasPrefix(s.Subject, "backups at ") || strings.HasPrefix(s.Subject, "restore from ") {
					e.Statements[i].Subject, e.Statements[i].Detail = "backups", "the details need the right to describe the cluster"
				}
			}
		}
	})
}

func needErasedTopics(c *check, req *wire.ErasureRequest) {
	for _, name := range req.Topics {
		c.need(topic, name)
	}
}

func checkErased(c *check, req *wire.ErasureRequest) {
	for _, p := range req.Partitions {
		c.needPartition(p.ID)
	}
}

func checkAddErasure(c *check, req *wire.ErasureRequest) {
	needErasedTopics(c, req)
	records := 0
	for _, p := range req.Partitions {
		records += len(p.Records)
		c.needPartition(p.ID) // it may be a restored copy
	}
	if len(req.Topics) > 0 {
		c.audit(topic, req.Topics[0], "id=%.40s topics=%.2000s positions=%d reference=%.200q", req.ID, strings.Join(req.Topics, ","), records, req.Reference)
	}
}
