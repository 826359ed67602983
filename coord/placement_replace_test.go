package coord

import (
	"maps"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestDecommissionSpreadsEachTopicByDisks(t *testing.T) {
	s := newScene(t, 3)
	s.do(CreateTopic{Name: "a", Partitions: 12}, CreateTopic{Name: "b", Partitions: 12})
	s.restart(4, true)
	s.restart(5, true)
	s.env.space = func(node wire.NodeID) ([]DirSpace, bool) {
		dir := DirSpace{ID: s.Broker(node).Dirs[0].ID, Free: 1 << 40, Total: 2 << 40}
		if node == 5 {
			dir.Total /= 2
		}
		return []DirSpace{dir}, true
	}
	s.do(DecommissionBroker{Node: 3})
	s.pass(time.Second)
	for _, topic := range s.Topics() {
		replicas, leaders := map[wire.NodeID]int{}, map[wire.NodeID]int{}
		for _, p := range topic.States {
			leaders[p.Assigned()[0]]++
			for _, node := range p.Assigned() {
				replicas[node]++
			}
		}
		if !maps.Equal(replicas, map[wire.NodeID]int{1: 12, 2: 12, 4: 8, 5: 4}) || leaders[4]+leaders[5] != 4 {
			t.Errorf("%s has the replicas %v and leaders %v", topic.Name, replicas, leaders)
		}
	}
}
