package tenants

import (
	"maps"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Sizes returns the sizes of the parts that this broker leads, and those that it has heard of.
func (s *Service) Sizes(req *peer.SizesRequest) *peer.SizesResponse {
	resp := peer.SizesResponse{Led: peer.TopicSizes{}, Recalled: peer.TopicSizes{}}
	image, delayed := s.node.Image(), s.delays.Sizes()
	for _, id := range req.Topics {
		if t := image.TopicByID(id); t != nil {
			resp.Led[id] = s.led(t, delayed)
		}
	}
	for _, id := range req.Recall {
		resp.Recalled[id] = s.sizesOf(id)
	}
	return &resp
}

// led returns the sizes of the parts of t that this broker leads.
func (s *Service) led(t *coord.Topic, delayed map[int32]map[wire.TopicID]int64) map[int32]int64 {
	leaders := 0
	for _, state := range t.States {
		if state.Leader == s.node.ID() {
			leaders++
		}
	}
	sizes := make(map[int32]int64, leaders) // every scrape builds it
	for n, state := range t.States {
		if state.Leader != s.node.ID() {
			continue
		}
		if p := s.node.Set().Replica(wire.PartitionID{Topic: t.ID, Partition: int32(n)}); p != nil {
			if v := p.View(); v.Err == nil {
				sizes[int32(n)] = v.Log.Bytes()
			}
		}
	}
	for shard, bytes := range delayed {
		sizes[-1-shard] = bytes[t.ID]
	}
	return sizes
}

// merge returns the sizes of a topic after a round. During a failover, a part can have two reports or none.
func merge(id wire.TopicID, old map[int32]int64, responses []peer.SizesResponse) map[int32]int64 {
	sizes, led := map[int32]int64{}, map[int32]int64{}
	for _, r := range responses {
		for part, bytes := range r.Recalled[id] {
			sizes[part] = max(sizes[part], bytes)
		}
		for part, bytes := range r.Led[id] {
			led[part] = max(led[part], bytes)
		}
	}
	maps.Copy(sizes, old)
	maps.Copy(sizes, led)
	return sizes
}

// parts returns how many sizes a topic has.
func parts(image *coord.Image, t *coord.Topic) int {
	if delays := image.TopicByID(coord.DelaysTopic); delays != nil {
		return len(t.States) + len(delays.States)
	}
	return len(t.States)
}

// anyDelayShard is a part for copies, to which the shards are alike.
const anyDelayShard = -1

// copies returns how many times the bytes of a part count. A move's extra replicas do not.
func copies(image *coord.Image, t *coord.Topic, part int32) int64 {
	if delays := image.TopicByID(coord.DelaysTopic); part < 0 && delays != nil {
		return max(copies(image, t, 0), copies(image, delays, 0))
	}
	p := t.States[min(max(int(part), 0), len(t.States)-1)] // a newer image may have more
	if len(p.Target) > 0 {
		return int64(len(p.Target))
	}
	return int64(len(p.Replicas))
}

func total(image *coord.Image, t *coord.Topic, sizes map[int32]int64) (sum int64) {
	for part, bytes := range sizes {
		sum += bytes * copies(image, t, part)
	}
	return sum
}
