package cut

import (
	"maps"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

type fakeTrail struct {
	dataplane.Auditor
	behind   bool
	accesses int
}

func (f *fakeTrail) Behind() bool { return f.behind }

func (f *fakeTrail) Access(*admission.Caller, dataplane.Access) { f.accesses++ }

func TestCutLeavesOutOnlyWhatCannotBeAudited(t *testing.T) {
	c, trail := newCatalog(t), &fakeTrail{behind: true}
	audited := wire.Setting{Key: "audit", Value: "on"}
	orders, bills, logs := c.create("orders", 1, 1, audited), c.create("bills", 1, 1, audited), c.create("logs", 1, 1)
	s := &Service{Config: Config{Data: c.NewPlane(admission.Config{})}}
	s.Node = c.Node
	s.Data.Audit = trail
	respond := func() (*wire.MirrorCutResponse, error) {
		chosen := selector{asked: SetOf(orders, bills, logs)}.next(new(selection), c.image)
		d := driver{s: s, who: new(admission.Caller),
			old: &session{selection: new(selection)}, next: &session{selection: chosen}}
		// Only an UntakenPart shows records.
		for _, p := range []Part{&UntakenPart{Header: Header{Topic: orders}}, &PendingPart{Header: Header{Topic: bills}}, &UntakenPart{Header: Header{Topic: logs}}} {
			d.parts = append(d.parts, Encode(p))
		}
		return d.respond(c.Now().Wall, chosen)
	}
	want := func(topics, unavailable string, accesses int) {
		t.Helper()
		encoded, err := respond()
		c.Must(err)
		var resp Response
		parts, err := Decode(encoded.Body, encoded.Data, &resp)
		c.Must(err)
		var sent ids
		for _, p := range parts {
			sent = append(sent, readHeading(wire.NewReader(p)).Topic)
		}
		left := c.names(slices.Collect(maps.Keys(resp.Unavailable)))
		if c.names(sent) != topics || left != unavailable || trail.accesses != accesses {
			t.Errorf("got %q without %q and %d audited reads, want %q without %q and %d",
				c.names(sent), left, trail.accesses, topics, unavailable, accesses)
		}
	}

	want("bills logs", "orders", 0)
	trail.behind = false
	want("bills logs orders", "", 1)
}
