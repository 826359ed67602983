package standby

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// Progress is how far a partition has been copied.
type Progress struct {
	End    wire.Offset // committed below
	Stable wire.Offset // no transaction is open below
	// IntactFrom is an offset from which the copy has every record that the source ever had.
	IntactFrom wire.Offset
}

// A Copy is one of a mirror's topics. It is immutable.
type Copy struct {
	Source, Local wire.TopicID
	Progress      []Progress // by partition; an unknown one is zero or missing
}

// Copies is an immutable view of a mirror's topics. The zero value has none.
type Copies struct {
	bySource cow.Map[wire.TopicID, *Copy]
}

// With returns the view after some changes. One without Local is a removal.
func (c Copies) With(changes ...Copy) Copies {
	next := Copies{cow.Fork(c.bySource)}
	for _, x := range changes {
		switch old := cow.Get(next.bySource, x.Source); {
		case x.Local == 0:
			cow.Set(&next.bySource, x.Source, nil)
		case old == nil || old.Local != x.Local || !slices.Equal(old.Progress, x.Progress):
			cow.Set(&next.bySource, x.Source, &x)
		}
	}
	return next
}

// Local returns the id of a topic's copy, or 0.
func (c Copies) Local(source wire.TopicID) wire.TopicID {
	if x := cow.Get(c.bySource, source); x != nil {
		return x.Local
	}
	return 0
}

// Progress returns that of a local partition, or zero.
func (c Copies) Progress(source wire.TopicID, id wire.PartitionID) Progress {
	if x := cow.Get(c.bySource, source); x != nil && x.Local == id.Topic && int(id.Partition) < len(x.Progress) {
		return x.Progress[id.Partition]
	}
	return Progress{}
}

func (c Copies) changed(other Copies) (sources []wire.TopicID) {
	for a, b := range cow.Diff(c.bySource, other.bySource) {
		sources = append(sources, cmp.Or(a, b).Source)
	}
	return sources
}
