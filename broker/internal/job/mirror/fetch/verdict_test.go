package fetch

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestOnlyTheCurrentLeaderProvesADivergence(t *testing.T) {
	r := &Fetcher{Instance: &upstream.Instance{Host: new(host.Host)}}
	r.Now = func() mem.Now { return mem.Now{} }
	for _, code := range []wire.Code{wire.CodeOutOfRange, wire.CodeTruncated} {
		p := &partition{position: position{end: 20, from: 19}}
		f := fetched{partition: p, result: &wire.FetchResult{Code: code, End: 10, Epoch: 4}}
		_, _, f.err = p.follow(f.result, p.ID, 0)
		if r.applyAll([]fetched{f}, func() {}); p.Fatal || p.due(host.RetryDelay) {
			t.Fatalf("%v: before the confirmation: %+v", code, p)
		}
		for epoch, want := range map[wire.Epoch]error{4: f.err, 5: nil} {
			if got := p.verdict(wire.TopicMeta{Partitions: []wire.PartitionMeta{{Epoch: epoch}}}); got != want {
				t.Errorf("%v from epoch 4, now at %d: got %v, want %v", code, epoch, got, want)
			}
		}
	}
}
