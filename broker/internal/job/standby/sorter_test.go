package standby

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

func TestSuccessiveCutsAreSortedAndStoredByTheirChanges(t *testing.T) {
	r, rnd := newStoreRig(t), rand.New(rand.NewPCG(1, 2))
	var s Sorter
	var parts []*cut.Part
	add := func(p cut.Part) {
		parsed, _ := cut.ParsePart(p.Encode())
		parts = append(slices.DeleteFunc(parts, func(old *cut.Part) bool { return old.Hash == parsed.Hash }), parsed)
	}
	last := new(Cut)
	for step := range 500 {
		id, deleted := wire.TopicID(rnd.IntN(6)), rnd.IntN(5) == 0
		parts = slices.DeleteFunc(slices.Clone(parts), func(p *cut.Part) bool { return p.Topic == id && (deleted || rnd.IntN(3) == 0) })
		if !deleted {
			add(cut.Part{Topic: id})
			add(cut.Part{Kind: cut.GroupPart, Topic: id, Lineage: rnd.Int64N(8)})
		}
		got, err := s.Topics(parts)
		want, _ := Topics(parts)
		if err != nil || len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d: got %v, %v; want %v", step, got, err, want)
		}
		for _, topic := range got {
			if topic.Topic != id && &topic.Parts[0] != &last.Find(topic.Topic).Parts[0] {
				t.Fatalf("step %d: topic %d was sorted again", step, topic.Topic)
			}
		}
		last = &Cut{Time: 1, Topics: got}
		if err := r.save(feature.LargeCuts, last); err != nil {
			t.Fatal(err)
		}
		if step%20 == 0 && r.reload().checksum() != last.checksum() {
			t.Fatalf("step %d: another base is stored", step)
		}
	}
}
