package ops

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/wire"
)

func TestServeAllocatesNothingWithoutLogins(t *testing.T) {
	h := nodetest.New(t)
	s := &Services{Node: h.Node, Security: &security.Service{Trail: new(audit.Trail)}}
	op := &Operation{native: handle(func(*Services, *admission.Caller, *wire.OffsetCommitRequest, Reply) {})}
	req := new(wire.OffsetCommitRequest)
	got := testing.AllocsPerRun(100, func() {
		ForRequest(req)
		s.serve(op, nil, req, false, nil)
	})
	if got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}

func TestIncompleteRowStopsTheProgram(t *testing.T) {
	native := handle(trim)
	for name, table := range map[string][]*Operation{
		"no rights":             {{native: native}},
		"no rights over HTTP":   {{HTTP: routes{"/api/new"}}},
		"open with rights":      {{Open: true, Needs: Rights{Cluster: alter}}},
		"unchecked topic":       {{Needs: Rights{Topic: read}, native: native}},
		"unchecked group":       {{Needs: Rights{Cluster: describe, Group: read}, native: native}},
		"unchecked txn id":      {{Needs: Rights{TxnID: write}, native: native}},
		"one request, two rows": {{Open: true, native: native}, {Needs: Rights{Cluster: alter}, native: native}},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("got an index, want a panic")
				}
			}()
			index(table)
		})
	}
}
