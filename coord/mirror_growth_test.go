package coord

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestCopyFences(t *testing.T) {
	s := replicated(t)
	link := Op{Table: "links", Key: "copy", Value: []byte{1}}
	s.do(MirrorTopic{Name: "copy", Partitions: 3, Replication: 3, Link: link})
	topic := s.Topic("copy").ID
	fence := func(n, from int32) CopyFence {
		id := wire.PartitionID{Topic: topic, Partition: n}
		return CopyFence{id, s.Partition(id).LeaderEpoch, from}
	}
	f := func(cmd Command, want string) {
		t.Helper()
		s.do(cmd)
		got := strings.ReplaceAll(fmt.Sprint(s.Topic("copy").Growths), fmt.Sprint(pendingFence), "-")
		for _, p := range s.Topic("copy").States {
			got += fmt.Sprint(" ", p.LeaderEpoch)
		}
		if got != want {
			t.Fatalf("growths and epochs are %s, want %s", got, want)
		}
	}

	s.refuses(fence(0, 3), "has changed") // the copy has not grown yet
	f(AddPartitions{ID: topic, Total: 4}, "[{[- - -]}] 0 0 0 0")
	deposed := fence(0, 3)
	f(fence(0, 2), "[{[1 -]} {[- - -]}] 1 1 1 1") // from before the mirror began
	f(fence(0, 2), "[{[1 -]} {[- - -]}] 1 1 1 1")
	f(fence(0, 1), "[{[1 -]} {[- - -]}] 1 1 1 1") // too late
	s.refuses(deposed, "has changed")
	f(fence(0, 3), "[{[1 -]} {[2 - -]}] 2 1 1 1")
	f(MirrorTopic{ID: topic, Promote: true, Link: link}, "[{[1 2]} {[2 2 2]}] 3 2 2 2")
}
