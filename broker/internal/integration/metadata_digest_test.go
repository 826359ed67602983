package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestMetadataLeavesOutWhatTheClientKnows(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.create("wide", 30, 3)
		ask := func(node int, req wire.MetadataRequest) (resp wire.MetadataResponse) {
			time.Sleep(2 * time.Second)
			r.ok(r.Call(node, &req, &resp))
			return resp
		}
		topic, listing := wire.MetadataRequest{Topics: []string{"wide"}}, wire.MetadataRequest{All: true, NamesOnly: true}
		topic.Known, listing.Known = []uint64{ask(1, topic).Topics[0].Digest}, []uint64{ask(1, listing).Digest}
		f := func(when string, wantPartitions, wantNames int) {
			r.t.Helper()
			partitions, names := ask(2, topic).Topics[0].Partitions, ask(2, listing).Topics
			if len(partitions) != wantPartitions || len(names) != wantNames || len(names) > 0 && len(names[0].Partitions) > 0 {
				r.t.Errorf("%s: %d partitions and the listing %v; want %d and %d names", when, len(partitions), names, wantPartitions, wantNames)
			}
		}

		f("at another broker", 0, 0)
		r.create("other", 1, 3)
		f("after a change of another topic", 0, 2)
		r.Stop(3)
		f("after a change of leaders", 30, 2)
	})
}
