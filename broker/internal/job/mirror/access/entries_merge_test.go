package access

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// A mergeRig is a cluster with its own user ann, whose value is "first".
type mergeRig struct {
	*nodetest.Host
	t *testing.T
}

func newMergeRig(t *testing.T) mergeRig {
	r := mergeRig{nodetest.New(t), t}
	r.setAnn("first")
	return r
}

func (r mergeRig) put(op coord.Op) { r.Must(r.Submit(coord.Put{Ops: []coord.Op{op}})) }

func (r mergeRig) setAnn(value string) {
	r.put(coord.Op{Table: auth.UserTable, Key: "ann", Value: []byte(value)})
}

func (r mergeRig) wantAnn(want string) {
	r.t.Helper()
	if item, _ := r.Node.Image().Get(auth.UserTable, "ann"); string(item.Value) != want {
		r.t.Fatalf("ann has %q, want %q", item.Value, want)
	}
}

// addMirror replaces any mirror of that name.
func (r mergeRig) addMirror(name string, source wire.UUID) meta.Record {
	rec := meta.Record{MirrorSpec: wire.MirrorSpec{Name: name, ACLs: true}, ID: r.NewID(), SourceCluster: source}
	r.put(rec.Op())
	return rec
}

// follow commits a mirror's merge with the source's copy of ann.
func (r mergeRig) follow(mirror meta.Record, value string, untouchedSince wire.UUID, wantChanges int) (warnings string) {
	r.t.Helper()
	ann := manageapi.Entry{Table: auth.UserTable, Key: []byte("ann"), Value: []byte(value), Inherited: true, UntouchedSince: untouchedSince}
	m := mergeEntries(r.Node.Image(), aclScope{Record: mirror}, []string{auth.UserTable}, []manageapi.Entry{ann})
	if len(m.changes) != wantChanges {
		r.t.Fatalf("mirror %s makes %d changes, want %d", mirror.Name, len(m.changes), wantChanges)
	}
	for _, c := range m.changes {
		r.put(c.receipt)
		if c.entry != nil {
			r.put(*c.entry)
		}
	}
	return fmt.Sprint(m.warnings)
}

func TestComparisonIsNotedOnce(t *testing.T) {
	r := newMergeRig(t)
	back, promotion := r.addMirror("back", r.NewID()), r.NewID()
	r.follow(back, "first", promotion, 1)
	r.follow(back, "first", promotion, 0)
}

func TestTwoMirrorsDoNotTakeTurnsNotingAComparison(t *testing.T) {
	r := newMergeRig(t)
	east, eastPromotion := r.addMirror("east", r.NewID()), r.NewID()
	west, westPromotion := r.addMirror("west", r.NewID()), r.NewID()
	r.follow(east, "first", eastPromotion, 1)
	r.follow(west, "first", westPromotion, 0)
	r.follow(east, "first", eastPromotion, 0)
	r.follow(east, "first", r.NewID(), 1) // a mirror renews its own receipt

	r.put(coord.Op{Table: meta.MirrorsTable, Key: east.Name, Delete: true})
	r.follow(west, "first", westPromotion, 1)
}

// The second mirror has taken over no topic, so it does not manage the entry.
func TestChangeOfAnUnmanagedEntrySupersedesTheSources(t *testing.T) {
	r := newMergeRig(t)
	source, promotion := r.NewID(), r.NewID()
	r.follow(r.addMirror("back", source), "first", promotion, 1)
	r.setAnn("changed here")

	second := r.addMirror("back", source)
	for _, changes := range []int{1, 0} {
		if got := r.follow(second, "first", promotion, changes); !strings.Contains(got, `changed or deleted the user "ann"`) {
			t.Errorf("got the warnings %s, want one about the change", got)
		}
		r.wantAnn("changed here")
	}
	r.follow(second, "changed there", wire.UUID{}, 1)
	r.wantAnn("changed there")
}
