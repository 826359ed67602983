package cut

import (
	"fmt"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// LargeBrokers is the number of brokers in a LargeSource.
const LargeBrokers = 40

// A LargeSource has 100,000 partitions in 20,000 topics, and a million offsets in 10,000 groups.
// It does the computing of a cut without a network, replicas or coordinators.
type LargeSource struct {
	Request   Request
	PeerBytes int // of surveys and shares

	h       *nodetest.Host
	image   *coord.Image
	service Service
	reuse   reuse
	survey  *wire.MirrorCutRequest
	groups  [LargeBrokers][]groupSnapshot
	offers  [LargeBrokers][]byte
	shares  [LargeBrokers]*wire.MirrorCutResponse
	written map[wire.PartitionID]wire.Offset
}

func NewLargeSource(t testing.TB) *LargeSource {
	s := &LargeSource{h: nodetest.New(t), Request: Request{Groups: []string{"*"}, Paged: true}, written: map[wire.PartitionID]wire.Offset{}}
	s.image = s.h.Node.Image()
	apply := func(cmd coord.Command) {
		image, err := s.image.Preview(cmd, s.h.Now())
		s.h.Must(err)
		s.image = image
	}
	for n := wire.NodeID(2); n <= LargeBrokers; n++ {
		dirs := []coord.BrokerDir{{ID: s.h.NewID()}}
		apply(coord.RegisterBroker{Registration: coord.Registration{Node: n, Incarnation: s.h.NewID(), MaxLevel: coord.MaxLevel, Dirs: dirs}})
		apply(coord.UnfenceBroker{Node: n, Epoch: s.image.Broker(n).Epoch})
	}
	for n := range 20_000 {
		name := fmt.Sprint("shop.orders.events-", n)
		apply(coord.CreateTopic{Name: name, Partitions: 5, Replication: 1})
		id := s.image.Topic(name).ID
		s.Request.Topics = append(s.Request.Topics, id)
		var offsets []wire.GroupOffset
		for p := range int32(5) {
			offsets = append(offsets, wire.GroupOffset{ID: wire.PartitionID{Topic: id, Partition: p}, Offset: 1 << 31})
		}
		for i := range 10 {
			group := n/20*10 + i
			shard := &s.groups[group%16]
			*shard = append(*shard, groupSnapshot{fmt.Sprint("billing-service-", group), offsets})
		}
	}
	s.survey = NewRequest(step, order{Scope: scope{Topics: slices.Sorted(slices.Values(s.Request.Topics))}})
	return s
}

// Write adds a record to ten partitions.
func (s *LargeSource) Write() {
	for _, id := range s.Request.Topics[:10] {
		s.written[wire.PartitionID{Topic: id}]++
	}
}

// Lead does the work of all leaders.
func (s *LargeSource) Lead() {
	for i := range s.shares {
		var o order
		_, err := Decode(s.survey.Body, nil, &o)
		s.h.Must(err)
		h := &share{topics: map[wire.TopicID]bool{}, groups: s.groups[i]}
		for _, id := range o.Scope.Topics {
			h.topics[id] = true
		}
		for l := range o.Scope.leaderships(s.image) {
			if l.leader == wire.NodeID(i+1) {
				end := 1<<31 + s.written[l.id]
				h.partitions = append(h.partitions, &partition{leadership: l, at: End{Partition: l.id.Partition, Start: 1 << 30, Stable: end, End: end}})
			}
		}
		s.shares[i], err = h.respond(splitHashes(s.offers[i]))
		s.h.Must(err)
		s.PeerBytes += len(s.survey.Body) + len(s.offers[i]) + len(s.shares[i].Body) + len(s.shares[i].Data)
	}
}

// Drive does the driver's work on the shares of the last Lead.
func (s *LargeSource) Drive(req *wire.MirrorCutRequest) *wire.MirrorCutResponse {
	if req.Action == readMore {
		return NewResponse(nil, s.service.sessions[0].nextPage()...)
	}
	d := &driver{s: &s.service, reuse: s.reuse}
	_, err := Decode(req.Body, nil, &d.req)
	s.h.Must(err)
	slices.Sort(d.req.Topics)
	covered := d.scope(s.image)
	for l := range covered.leaderships(s.image) {
		if !slices.Contains(d.nodes, l.leader) {
			d.nodes = append(d.nodes, l.leader)
		}
	}
	d.overtaken(covered, covered, s.image, s.image)
	next := &session{id: s.h.NewID(), basis: newBasis(nil, s.image, covered, d.req.Topics, 0)}
	s.survey = NewRequest(step, order{Scope: covered})
	for i, share := range s.shares {
		var found findings
		parts, err := Decode(share.Body, share.Data, &found)
		s.h.Must(err)
		d.reuse.received(wire.NodeID(i+1), found.Kept, parts)
		d.parts = append(d.parts, parts...)
	}
	resp, err := d.respondPaged(Response{}, d.permittedParts(s.image, covered), s.service.sessions.use(d.req.Since, nil, 0), next)
	s.h.Must(err)
	s.reuse = newReuse(next, d.seesGroup) // for the next cut
	for i := range s.offers {
		s.offers[i] = s.reuse.offer(wire.NodeID(i + 1))
	}
	return resp
}
