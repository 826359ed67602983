package meta

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestLinkCacheAgreesWithAScan(t *testing.T) {
	h, rnd := nodetest.New(t), rand.New(rand.NewPCG(1, 2))
	image := h.Node.Image()
	var c LinkCache
	for step := range 2000 {
		name, l := fmt.Sprint("t", rnd.IntN(8)), Link{Mirror: fmt.Sprint("m", rnd.IntN(2)), Source: wire.TopicID(step)}
		id := cmp.Or(image.AnyTopic(name), new(coord.Topic)).ID
		commands := []coord.Command{
			coord.MirrorTopic{ID: id, Name: name, Partitions: 1, Link: l.Op(name)},
			coord.MirrorTopic{ID: id, Promote: true, Link: Link{Mirror: l.Mirror, Local: id}.Op(name)},
			coord.Put{Ops: []coord.Op{l.Op(name)}},
			coord.AlterTopic{ID: id, Set: nodetest.Settings("trash.period=1h")},
			coord.DeleteTopic{ID: id}, coord.UndeleteTopic{Name: name}, coord.PurgeTopic{Name: name},
		}
		next, _ := image.Preview(commands[rnd.IntN(len(commands))], h.Now())
		image = cmp.Or(next, image)
		if rnd.IntN(2) == 0 {
			continue
		}
		want := slices.DeleteFunc(LinksOf(image, "m0"), Link.Promoted)
		if got := c.Update(image, "m0").Links; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("step %d: got %v, want %v", step, got, want)
		}
		if c.Partitions != len(want) {
			t.Fatalf("step %d: %d partitions, want %d", step, c.Partitions, len(want))
		}
	}
	version := c.Update(image, "m0").Version
	image, err := image.Preview(coord.CreateTopic{Name: "other", Partitions: 1}, h.Now())
	h.Must(err)
	if version == 0 || c.Update(image, "m0").Version != version {
		t.Errorf("another topic has moved the version from %d to %d", version, c.Version)
	}
}

func TestLayoutChangesWithCompactionButNotOtherSettings(t *testing.T) {
	h := nodetest.New(t)
	h.Must(h.Submit(coord.MirrorTopic{Name: "orders", Partitions: 1, Link: Link{Mirror: "dr", Source: 1}.Op("orders")}))
	var c LinkCache
	f := func(setting string, want bool) {
		t.Helper()
		before := c.Update(h.Node.Image(), "dr").Layout
		h.Must(h.Submit(coord.AlterTopic{ID: c.Links[0].Topic.ID, Set: nodetest.Settings(setting)}))
		if got := c.Update(h.Node.Image(), "dr").Layout != before; got != want {
			t.Errorf("%s: changed %t, want %t", setting, got, want)
		}
	}
	f("trash.period=1h", false)
	f("cleanup.policy=compact", true)
	f("cleanup.policy=delete", true)
}
