package ops

import (
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/internal/base/feature"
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
		"unchecked level":       {{Open: true, Level: feature.MaxLevel, native: byListener(wire.APIFetch)}},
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

// These actions were released. A new request gets a message in package wire or peer instead.
// The listeners of clients cannot make the request of such an API.
func TestClientsGetNoOperationOfPeers(t *testing.T) {
	for _, op := range Table {
		if api, ok := op.API(); ok && api.IsPeer() {
			t.Errorf("%v is in the table of clients", api)
		}
	}
}

func TestManageHasNoNewActions(t *testing.T) {
	f := func(listener string, rows map[selector]*Operation, want string) {
		t.Helper()
		var got []string
		for key := range rows {
			if key.api == wire.APIManage {
				got = append(got, key.action.(string))
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("the %s listener has the actions %v, want %s", listener, got, want)
		}
	}

	f("client", byRequest, `alter-group alter-settings apply audit-heads dlq.discard dlq.redrive export fault group-details
		group-settings keys measure mirror-access mirror-group-settings mirror-handlers plan settings`)
	f("peer", byPeerRequest, `group-details measure overview relay settings`)
}
