package cut

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A fakeSource is a driver's broker whose rounds have yielded parts.
type fakeSource struct {
	Service
	t           *testing.T
	parts       [][]byte
	old         bool // it knows no sessions
	loses       int  // the number of the call whose response is lost
	calls, cuts int
	collected   int // parts that the leaders sent for the last cut
	bytes       int // in both directions
}

func (s *fakeSource) ask(action uint8, body, result any) (_ [][]byte, err error) {
	req, d := NewRequest(action, body), driver{s: &s.Service}
	var resp *wire.MirrorCutResponse
	Decode(req.Body, nil, &d.req)
	switch {
	case action == readMore:
		resp = NewResponse(nil, s.sessions.use(body.(wire.UUID), nil, 0).nextPage()...)
	case s.old || !d.req.Paged:
		resp, err = d.respond(Response{}, s.parts)
	default:
		s.cuts++
		next := &session{id: wire.UUID(HashOf(fmt.Append(nil, s.cuts)))}
		old := s.sessions.use(d.req.Since, nil, 0)
		s.collect(&d, old)
		resp, err = d.respondPaged(Response{}, d.parts, old, next)
	}
	s.calls++
	if err != nil || s.calls == s.loses {
		return nil, cmp.Or[error](err, wire.CodeTimeout)
	}
	size := len(resp.Body) + len(resp.Data)
	if len(req.Body) > maxRequestBytes || size > wire.MaxFrame {
		s.t.Fatalf("a request of %d bytes, and a response of %d", len(req.Body), size)
	}
	s.bytes += len(req.Body) + size
	return Decode(resp.Body, resp.Data, result)
}

// collect does the last round with three leaders, which swap their parts at every tenth cut.
func (s *fakeSource) collect(d *driver, old *session) {
	if old != nil {
		d.reuse = newReuse(old, d.seesGroup)
	}
	var shares [3][][]byte
	for _, p := range s.parts {
		node := (int(HashOf(p)[0]) + s.cuts/10) % len(shares)
		shares[node] = append(shares[node], p)
	}
	for node, parts := range shares {
		share := newDelta(splitHashes(d.reuse.offer(wire.NodeID(node))), nil, parts)
		d.reuse.received(wire.NodeID(node), share.kept, share.changed)
		d.parts = append(d.parts, share.changed...)
	}
	s.collected = len(d.parts)
	if got, want := sizeOf(d.parts)+d.reuse.size, sizeOf(s.parts); got != want {
		s.t.Fatalf("the cut counts as %d bytes, want %d", got, want)
	}
}

// take expects f to get the source's parts, and returns the traffic.
func (s *fakeSource) take(f *Follower, req Request) int {
	s.t.Helper()
	before := s.bytes
	_, err := f.Take(s.ask, req)
	if err == wire.CodeTimeout {
		_, err = f.Take(s.ask, req)
	}
	got := map[string]bool{}
	for _, p := range f.Parts {
		got[string(p.Encoded)] = true
	}
	if err != nil || len(f.Parts) != len(s.parts) || slices.ContainsFunc(s.parts, func(p []byte) bool { return !got[string(p)] }) {
		s.t.Fatalf("%v; the %d parts differ from the source's %d", err, len(f.Parts), len(s.parts))
	}
	return s.bytes - before
}

func TestFollowerSurvivesLostResponsesAndSessions(t *testing.T) {
	s, f, rnd := &fakeSource{t: t}, new(Follower), rand.New(rand.NewPCG(1, 2))
	for n := range 3000 { // lost responses fill the sessions
		s.parts = slices.DeleteFunc(s.parts, func([]byte) bool { return rnd.IntN(10) == 0 })
		s.parts = slices.Insert(s.parts, rnd.IntN(len(s.parts)+1), (&Part{Kind: Kind(n % 5), Lineage: int64(n)}).Encode())
		s.old, s.loses = rnd.IntN(10) == 0, s.calls+rnd.IntN(5)
		if rnd.IntN(300) == 0 {
			s.sessions.expire(0, 0)
		}
		s.take(f, Request{Paged: rnd.IntN(10) > 0})
		if len(s.sessions) > maxRequests {
			t.Fatalf("%d sessions", len(s.sessions))
		}
	}
}

func TestLeadersSendOnlyChangesAndDelays(t *testing.T) {
	s, f := &fakeSource{t: t}, new(Follower)
	for n := range 300 {
		s.parts = append(s.parts, (&Part{Kind: EndsPart + Kind(n%2), Lineage: int64(n)}).Encode())
	}
	s.parts = append(s.parts, (&Part{Kind: DelaysPart}).Encode(), (&Part{Kind: UntakenPart}).Encode())
	for n := 1; n < 20; n++ {
		s.parts[n] = (&Part{Kind: EndsPart, Topic: wire.TopicID(n)}).Encode()
		s.take(f, Request{Paged: true})
		if whole := n == 1 || n == 10; !whole && s.collected != 3 {
			t.Errorf("cut %d: the leaders sent %d parts, want 3", n, s.collected)
		}
	}
}

func TestPartsOfHiddenGroupsAreNotReused(t *testing.T) {
	s := &fakeSource{t: t, parts: [][]byte{(&Part{Kind: GroupPart, Name: "billing"}).Encode()}}
	s.take(new(Follower), Request{Paged: true})
	for visible, want := range map[string]int{"billing": 1, "other": 0} {
		if r := newReuse(s.sessions[0], func(group string) bool { return group == visible }); len(r.offered) != want {
			t.Errorf("a caller who sees %s is offered %v", visible, r.offered)
		}
	}
}

func TestCutOf100000PartitionsAndAMillionOffsets(t *testing.T) {
	testenv.Long(t)
	s, f, req := &fakeSource{t: t}, new(Follower), Request{Paged: true}
	for n := range wire.TopicID(20000) {
		id := 1<<62 + n
		req.Topics = append(req.Topics, id)
		s.parts = append(s.parts, (&Part{Topic: id, Name: fmt.Sprint("shop.orders.events-", n)}).Encode())
		var offsets []wire.GroupOffset
		for p := range int32(5) { // each has another leader
			s.parts = append(s.parts, (&Part{Kind: EndsPart, Topic: id, Ends: []End{{p, 1 << 30, 1 << 31, 1 << 31, false, false}}}).Encode())
			offsets = append(offsets, wire.GroupOffset{ID: wire.PartitionID{Partition: p}, Offset: 1 << 31})
		}
		for g := range 10 {
			s.parts = append(s.parts, (&Part{Kind: GroupPart, Topic: id, Name: fmt.Sprint("billing-service-", g), Offsets: offsets}).Encode())
		}
	}
	first, calls := s.take(f, req), s.calls
	s.parts[1] = (&Part{Kind: EndsPart}).Encode()
	second := s.take(f, req)
	t.Logf("the cut counts as %d bytes; %d bytes in %d calls, then %d for one change", sizeOf(s.parts), first, calls, second)
	if extra := second - len(NewRequest(Take, req).Body); extra > 512 {
		t.Errorf("one change took %d bytes beside the list of topics", extra)
	}
	s.sessions, s.loses = nil, s.calls+2
	f.Redirected()
	s.take(f, req)
}

func TestSessionBelongsToItsUser(t *testing.T) {
	all := sessions{{id: wire.UUID{1}, user: "dr"}}
	for user, want := range map[string]*session{"dr": all[0], "other": nil} {
		if got := all.use(wire.UUID{1}, &admission.Caller{Principal: user}, 0); got != want {
			t.Errorf("%s got %v, want %v", user, got, want)
		}
	}
}
