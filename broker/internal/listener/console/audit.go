package console

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"

	"github.com/teralog/teralog/wire"
)

const (
	auditStep  = 2000 // records, about one response of the leader
	auditSteps = 10   // for one page
)

// An AuditPage holds the newest matching records before an offset, newest first.
type AuditPage struct {
	Enabled bool               `json:"enabled"`
	Records []wire.AuditRecord `json:"records"`
	Before  wire.Offset        `json:"before"` // continues the search
	More    bool               `json:"more"`
}

func (b *Broker) listAudit(q *Query) (any, error) {
	before, limit := wire.Offset(q.Number("before", 0, math.MaxInt64, math.MaxInt64)), int(q.Number("limit", 1, maxRows, 100))
	var first wire.ReadAuditResponse
	if err := b.ask(q, b.Node, &wire.ReadAuditRequest{From: -1}, &first); err != nil {
		return nil, err
	}
	start := first.Next - wire.Offset(bytes.Count(first.Lines, []byte("\n")))
	page := AuditPage{Enabled: first.Enabled, Records: []wire.AuditRecord{}, Before: min(before, first.End)}
	for n := 0; n < auditSteps && page.Before > start && len(page.Records) < limit; n++ {
		lines, err := b.auditLines(q, max(start, page.Before-auditStep), page.Before)
		if err != nil {
			return nil, err
		}
		for i := len(lines) - 1; i >= 0 && len(page.Records) < limit; i-- {
			var r wire.AuditRecord
			if page.Before--; json.Unmarshal(lines[i], &r) != nil {
				return nil, wire.Errorf(wire.CodeCorrupt, "the audit record at offset %d is malformed; run `teralog audit verify`", page.Before)
			}
			if q.finds(r.Principal, r.Source, r.Action, r.Resource, r.Outcome, r.Detail,
				r.Tenant, r.Protocol, r.Mechanism, r.Origins, r.Error) {
				page.Records = append(page.Records, r)
			}
		}
	}
	page.More = page.Before > start
	return page, nil
}

// auditLines returns the records in [from, to).
func (b *Broker) auditLines(q *Query, from, to wire.Offset) (lines [][]byte, _ error) {
	for at := from; at < to; {
		var resp wire.ReadAuditResponse
		if err := b.ask(q, b.Node, &wire.ReadAuditRequest{From: at}, &resp); err != nil {
			return nil, err
		}
		if resp.Next <= at {
			return nil, wire.Errorf(wire.CodeOffsetNotAvailable, "the audit record at offset %d cannot be read yet", at)
		}
		lines, at = slices.AppendSeq(lines, bytes.Lines(resp.Lines)), resp.Next
	}
	return lines[:min(len(lines), int(to-from))], nil
}
