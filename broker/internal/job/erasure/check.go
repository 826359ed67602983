package erasure

import (
	"slices"
	"sync"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// Check tells a handler which of the records in its memory are erased, so that it writes no further copy of those.
func (s *Service) Check(_ *admission.Caller, req *wire.ErasureRequest, reply func(wire.Message, error)) {
	resp := new(wire.ErasureResponse)
	for _, p := range req.Partitions {
		if p.Records = s.index.among(p.ID, wire.SortErased(p.Records)); len(p.Records) > 0 {
			resp.Erased = append(resp.Erased, p)
		}
	}
	reply(resp, nil)
}

// ErasedRetries returns a test for the retries of erased records in a topic, or nil if it can have none. A restore
// or a promotion makes such retries pending again, and they may fall due before the search for copies finds them.
func (s *Service) ErasedRetries(id wire.TopicID) func(*wire.Record) bool {
	image := s.Node.Image()
	if t := image.TopicByID(id); t == nil || !wire.IsRetryTopic(t.Name) || t.Config.Held() || image.TableLen(erased.HeadersTable) == 0 {
		return nil
	}
	s.index.follow(image) // Changed may come after the topic has opened
	return func(r *wire.Record) bool {
		e, sealed := handlertopic.Open(*r)
		t := image.Topic(e.Topic)
		return sealed && t != nil && len(s.index.among(wire.PartitionID{Topic: t.ID, Partition: e.Partition}, wire.ErasedRecords{{Offset: e.Offset, Time: e.Time}})) > 0
	}
}

// A partIndex finds the parts of a partition.
type partIndex struct {
	mu    sync.Mutex
	image *coord.Image
	spans map[wire.PartitionID]map[partName][2]wire.Offset // the first offset and the last
}

type partName struct{ table, key string }

func (x *partIndex) follow(image *coord.Image) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.image == nil {
		x.spans = map[wire.PartitionID]map[partName][2]wire.Offset{}
	} else if image.Version() <= x.image.Version() {
		return
	}
	for _, table := range [...]string{erased.OpenTable, erased.FinishedTable} {
		for key := range image.ChangedKeys(x.image, table) {
			if item, found := image.Get(table, key); found {
				x.add(partName{table, key}, erased.PartOf(item))
			} else if item, found = x.image.Get(table, key); found {
				delete(x.spans[erased.PartOf(item).Partition], partName{table, key})
			}
		}
	}
	x.image = image
}

func (x *partIndex) add(name partName, p erased.Part) {
	records := p.Records()
	if len(records) == 0 || p.Older {
		return
	}
	if x.spans[p.Partition] == nil {
		x.spans[p.Partition] = map[partName][2]wire.Offset{}
	}
	x.spans[p.Partition][name] = [2]wire.Offset{records[0].Offset, records[len(records)-1].Offset}
}

// among returns those of some records that an erasure names by their offset and own time, unless a hold keeps them.
func (x *partIndex) among(id wire.PartitionID, records wire.ErasedRecords) (found wire.ErasedRecords) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for name, span := range x.spans[id] {
		candidates := records.Within(span[0], span[1]+1)
		if len(candidates) == 0 {
			continue
		}
		item, _ := x.image.Get(name.table, name.key)
		part := erased.PartOf(item)
		if name.table == erased.OpenTable && erased.ProgressOf(x.image, part).Held() {
			continue
		}
		all := part.Records()
		for _, r := range candidates {
			if slices.ContainsFunc(all.Within(r.Offset, r.Offset+1), func(e wire.ErasedRecord) bool { return e.Time == r.Time }) {
				found = append(found, r)
			}
		}
	}
	return wire.SortErased(found)
}
