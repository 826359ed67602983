package meta

import (
	"fmt"
	"strconv"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Doubt is a partition whose copy may hold keys that Kafka has deleted.
type Doubt struct {
	Link      Link
	Partition int32
	Item      coord.Item
}

func (d Doubt) String() string {
	return fmt.Sprintf("%s/%d may hold keys that Kafka has deleted, until the mirror has compared it with Kafka",
		d.Link.Topic.Name, d.Partition)
}

// DoubtedUntil returns the offset below which a stored doubt applies; 0 for a missing item.
func DoubtedUntil(item coord.Item) wire.Offset {
	return wire.Offset(wire.NewReader(item.Value).Varint())
}

// DoubtsOf returns those in the topics that a promotion of rec would include.
func DoubtsOf(image *coord.Image, rec Record) (all []Doubt) {
	for item := range image.Items(coord.DoubtTable, "") {
		id, number := SplitKey(item.Key)
		n, err := strconv.ParseInt(number, 10, 32)
		if t := image.TopicByID(id); t != nil && err == nil && rec.Promotes(t.Name) {
			if l, linked := LinkOf(image, rec.Name, t.Name); linked && !l.Promoted() {
				all = append(all, Doubt{l, int32(n), item})
			}
		}
	}
	return all
}

// DoubtHealth reports the mirrors that have doubts.
func DoubtHealth(r *health.Report, image *coord.Image) {
	for item := range image.Items(MirrorsTable, "") {
		if all := DoubtsOf(image, ReadRecord(item)); len(all) > 0 {
			command := "teralog mirror status " + health.Quote(item.Key)
			r.Warning("mirror_unverified", fmt.Sprintf("mirror %q: %v", item.Key, all[0]), command)
		}
	}
}
