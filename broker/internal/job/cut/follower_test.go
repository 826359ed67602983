package cut

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A fakeSource is a driver's broker whose leaders report given parts.
type fakeSource struct {
	*catalog
	service Service
	topics  Set
	bytes   int // of the last cut, in both directions
}

func newFakeSource(t *testing.T) *fakeSource {
	s := &fakeSource{catalog: newCatalog(t)}
	s.service.Node, s.service.expiring = s.Node, true
	return s
}

func (s *fakeSource) drive(req *wire.MirrorCutRequest, found findings, parts []Part) (*wire.MirrorCutResponse, error) {
	body, err := parse(req)
	s.Must(err)
	if more, ok := body.(moreRequest); ok {
		return NewResponse(nil, s.service.sessions.use(wire.UUID(more), nil, 0).nextPage()...), nil
	}
	d := driver{s: &s.service, req: body.(Request)}
	if !d.resume(0) {
		return NewResponse(Response{NoSession: true}), nil
	}
	chosen := selector{asked: d.old.selection.asked.Apply(SetChange{d.req.Topics, d.req.Removed})}.next(d.old.selection, s.image)
	d.next = &session{id: s.NewID(), selection: chosen}
	s.Must(d.plan(chosen))
	d.found, d.found.Offsets = found, map[int32]group.SnapshotMark{0: {}}
	for _, p := range parts {
		d.parts = append(d.parts, Encode(p))
	}
	return d.respond(1, chosen)
}

func (s *fakeSource) take(f *Follower, found findings, parts ...Part) error {
	s.bytes = 0
	_, err := f.Take(func(body, result any) ([][]byte, error) {
		req := NewRequest(Actions, body)
		resp, err := s.drive(req, found, parts)
		if err != nil {
			return nil, err
		}
		size := len(resp.Body) + len(resp.Data)
		if len(req.Body) > maxRequestBytes || size > rpc.MaxFrame {
			return nil, fmt.Errorf("a request of %d bytes, and a response of %d", len(req.Body), size)
		}
		s.bytes += len(req.Body) + size
		return Decode(resp.Body, resp.Data, result)
	}, s.topics, Request{})
	return err
}

func describe(t *State) (text string) {
	if t == nil {
		return "none"
	}
	for _, e := range t.Ends {
		text += fmt.Sprint(e.Start, "-", e.End, map[bool]string{true: "+"}[e.Released], " ")
	}
	for _, p := range t.Groups {
		text += fmt.Sprint(p.Group, p.Offsets[0].Offset, " ")
	}
	return strings.TrimSpace(text + strings.Repeat("delays ", len(t.Pending)))
}

func TestFollowerAppliesIncrements(t *testing.T) {
	s, follower := newFakeSource(t), new(Follower)
	id := s.create("orders", 2, 1)
	s.topics = SetOf(id)
	end := func(n int32, start, end wire.Offset, released bool) Part {
		return &EndsPart{Topic: id, Ends: []End{{Partition: n, Start: start, End: end, Released: released}}}
	}
	offset := func(name string, n wire.Offset) Part {
		return &GroupPart{Topic: id, Group: name, Offsets: []wire.GroupOffset{{Offset: n}}}
	}
	delays := &PendingPart{Topic: id}
	f := func(name, want string, found findings, parts ...Part) {
		t.Helper()
		before := describe(cow.Get(follower.Topics, id))
		s.Must(s.take(follower, found, parts...))
		if got := describe(cow.Get(follower.Topics, id)); got != want || follower.Same != (got == before) {
			t.Errorf("%s: got %q (same: %v), want %q", name, got, follower.Same, want)
		}
	}
	f("the first", "1-5 0-0 a1 b2", findings{}, end(0, 1, 5, false), end(1, 0, 0, false), offset("a", 1), offset("b", 2))
	f("a new leader", "1-5 0-0 a1 b2", findings{}, end(0, 1, 5, false))
	f("a release after the survey", "1-6+ 0-0 a1 b2 delays", findings{}, end(0, -1, 6, true), delays)
	s.service.sessions = nil
	f("another driver", "1-6 0-0 a3 b2 delays", findings{}, offset("a", 3), delays)
	f("no more delays", "1-6 0-0 a3 b2", findings{})
	f("a deleted group", "1-6 0-0 b2", findings{}, &GroupPart{Topic: id, Group: "a"})
	f("a new coordinator", "1-6 0-0", findings{WholeShards: []int32{0}})
	f("unavailable", "none", findings{Unavailable: ids{id}}, end(0, 1, 7, false))
	if err := s.take(follower, findings{}, end(0, 1, 7, false)); err != errIncomplete || follower.cursor != nil {
		t.Errorf("without a partition: got %v and the cursor %v, want %v and none", err, follower.cursor, errIncomplete)
	}
}

func TestFollowerTakesWholeCutsOfASourceBelowLevel5(t *testing.T) {
	var follower Follower
	f := func(want string, kept []byte, parts ...Part) {
		t.Helper()
		_, err := follower.Take(func(_, result any) (data [][]byte, _ error) {
			*result.(*Response) = Response{Time: 1, Kept: kept}
			for _, p := range parts {
				data = append(data, Encode(p))
			}
			return data, nil
		}, SetOf(orders), Request{})
		if got := describe(cow.Get(follower.Topics, orders)); err != nil || got != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	ends := func(end wire.Offset) Part { return &EndsPart{Topic: orders, Ends: []End{{End: end}}} }
	f("0-5", nil, &TopicPart{Topic: orders, Name: "orders"}, ends(5))
	f("0-6", []byte{1, 0}, ends(6))
	f("none", []byte{0, 0})
}

func TestStandbyBelowLevel5IsRefused(t *testing.T) {
	d := driver{req: Request{Topics: ids{orders}}}
	if _, err := d.take(nil); err != errOldStandby {
		t.Errorf("the driver: got %v, want %v", err, errOldStandby)
	}
	if _, err := new(Service).survey(nil, order{Scope: scope{Topics: ids{orders}}}); err != errOldStandby {
		t.Errorf("a leader: got %v, want %v", err, errOldStandby)
	}
}

func TestCutOf100000PartitionsAndAMillionOffsets(t *testing.T) {
	testenv.Long(t)
	s, f := newFakeSource(t), new(Follower)
	for n := wire.NodeID(3); n <= 40; n++ {
		s.register(n)
	}
	var parts []Part
	for n := range 20000 {
		id := s.create(fmt.Sprint("shop.orders.events-", n), 5, 1)
		s.topics = s.topics.With(id)
		var offsets []wire.GroupOffset
		for p := range int32(5) { // each has another leader
			parts = append(parts, &EndsPart{Topic: id, Ends: []End{{p, 1 << 30, 1 << 31, 1 << 31, false, false}}})
			offsets = append(offsets, wire.GroupOffset{ID: wire.PartitionID{Partition: p}, Offset: 1 << 31})
		}
		for g := range 10 {
			parts = append(parts, &GroupPart{Topic: id, Group: fmt.Sprint("billing-service-", g), Offsets: offsets})
		}
	}
	take := func(name string, maxBytes int, parts ...Part) {
		t.Helper()
		s.Must(s.take(f, findings{}, parts...))
		t.Logf("%s: %d bytes; the cut counts as %d", name, s.bytes, f.size)
		if s.bytes > maxBytes || cow.Len(f.Topics) != s.topics.Len() {
			t.Errorf("%s: got %d topics in %d bytes, want all in at most %d", name, cow.Len(f.Topics), s.bytes, maxBytes)
		}
	}
	take("the first cut", maxPagedBytes, parts...)
	parts[0].(*EndsPart).Ends[0].End++
	take("one change", 2<<10, parts[0])
	s.service.sessions = nil
	take("another driver", 2<<20)
}

func TestSessionBelongsToItsUser(t *testing.T) {
	all := sessions{{id: wire.UUID{1}, user: "dr"}}
	for user, want := range map[string]*session{"dr": all[0], "other": nil} {
		if got := all.use(wire.UUID{1}, &admission.Caller{Principal: user}, 0); got != want {
			t.Errorf("%s got %v, want %v", user, got, want)
		}
	}
}
