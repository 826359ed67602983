package clustersim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// audits sets one quota after another. In the end the audit trail must be an
// intact chain that has each change exactly once, in order, and each stored head.
type audits struct {
	c       *cluster
	client  *client
	busy    bool
	changes int
	access  auditedAccess
}

func newAudits(c *cluster) workload {
	return &audits{c: c, client: c.newClient(), access: auditedAccess{c: c, client: c.newClient(), sent: map[accessKind]int64{}}}
}

func (w *audits) start() {
	w.access.start()
	w.c.every("audits", 500*time.Millisecond, func() {
		if w.busy {
			return
		}
		w.busy = true
		quota := wire.Quota{Scope: wire.QuotaUser, Name: fmt.Sprint("user", w.changes), Bytes: 1 << 20}
		w.client.insist(&wire.SetQuotaRequest{Request: w.c.newID(), Quota: quota}, new(wire.SetQuotaResponse), func(err error) {
			if err != nil {
				w.c.Violate("set a quota: %v", err)
			}
			w.c.Count("audited change")
			w.busy, w.changes = false, w.changes+1
		})
	})
}

func (w *audits) unsettled() string {
	if w.busy {
		return "a quota is being set"
	}
	if w.access.pending > 0 { // the trail must be read after it
		return "an audited request has no response"
	}
	return ""
}

func (w *audits) check() {
	w.access.awaitLinks()
	w.access.awaitRemoved()
	var chain wire.AuditChain
	var accesses []wire.AuditRecord
	seen, heads := 0, w.readHeads()
	for line := range bytes.Lines(w.readTrail()) {
		var r wire.AuditRecord
		if err := errors.Join(chain.Next(bytes.TrimSpace(line)), json.Unmarshal(line, &r)); err != nil {
			w.c.Violate("audit trail: %v", err)
		}
		heads = slices.DeleteFunc(heads, func(h wire.AuditChain) bool { return h == chain })
		if (r.Action == "write" || r.Action == "read") && r.Resource == auditedTopic {
			accesses = append(accesses, r)
		}
		if r.Action != "quota.set" || r.ResourceType != string(wire.QuotaUser) { // clusterFiles sets the other kinds
			continue
		}
		if r.Resource != fmt.Sprint("user", seen) {
			w.c.Violate("audit record %d is for %s, expected user%d", r.Seq, r.Resource, seen)
		}
		seen++
	}
	w.access.check(accesses)
	if seen != w.changes {
		w.c.Violate("the audit trail has %d of %d changes", seen, w.changes)
	}
	if len(heads) > 0 {
		w.c.Violate("the audit trail lacks the stored heads %v", heads)
	}
}

// readHeads returns the first page of the heads in the object store, if there is one.
func (w *audits) readHeads() (heads []wire.AuditChain) {
	pending, resp := "the audit heads are being read", new(wire.ManageResponse)
	w.client.insist(manageapi.Request(manageapi.AuditHeads, 0), resp, func(err error) {
		if err = cmp.Or(err, manageapi.Decode(resp.Body, &heads)); err != nil {
			w.c.Violate("read the audit heads: %v", err)
		}
		pending = ""
	})
	w.c.settle(healTime, func() string { return pending })
	return heads
}

func (w *audits) readTrail() (lines []byte) {
	for resp := (&wire.ReadAuditResponse{Next: -1}); resp.Next < resp.End && w.c.Violation == ""; {
		pending := "the audit trail is being read"
		w.client.insist(&wire.ReadAuditRequest{From: resp.Next}, resp, func(err error) {
			if err != nil {
				w.c.Violate("read the audit trail: %v", err)
			}
			pending, lines = "", append(lines, resp.Lines...)
		})
		w.c.settle(healTime, func() string { return cmp.Or(pending, w.c.lagging()) })
	}
	return lines
}
