package share

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A readRig has a coordinator that stores nothing, and a leader whose reads wait for finish.
type readRig struct {
	*nodetest.Host
	s     *Service
	ids   []wire.PartitionID
	reads []func()
	read  map[wire.PartitionID]int

	slow      wire.TopicID // its reads go to slowReads
	slowReads []func()
}

func newReadRig(t *testing.T, partitions int32, records int) *readRig {
	r := &readRig{Host: nodetest.New(t), read: map[wire.PartitionID]int{}}
	r.s = New(Config{Node: r.Node, Data: r.NewPlane(admission.Config{}), Work: r.Work, NewID: r.NewID})
	r.Attach(func(*coord.Image) { r.s.Refresh() }, node.Handlers{peer.APILoadShares: r.load, peer.APISaveShares: r.save, wire.APIFetch: r.fetch})
	r.Must(r.Submit(coord.CreateInternalTopic{ID: coord.GroupsTopic, Partitions: 1}))
	r.Must(r.Submit(coord.CreateTopic{Name: "t", Partitions: partitions}))
	r.s.Data.Responses.TryTake(r.s.Data.Responses.Max()/2 + 1) // too little is left for readAhead
	r.Settle()
	for n := range partitions {
		r.ids = append(r.ids, wire.PartitionID{Topic: r.Node.Image().Topic("t").ID, Partition: n})
		r.Append(r.Node.Set().Replica(r.ids[n]), slices.Repeat([]string{"k=v"}, records)...)
	}
	return r
}

func (r *readRig) load(c *rpc.Call) {
	var req peer.LoadSharesRequest
	r.Must(c.Decode(&req))
	c.Reply(&peer.LoadSharesResponse{Results: make([]peer.ShareResult, len(req.Partitions))})
}

func (r *readRig) save(c *rpc.Call) {
	var req peer.SaveSharesRequest
	r.Must(c.Decode(&req))
	c.Reply(&peer.SaveSharesResponse{Results: make([]peer.ShareResult, len(req.States))})
}

// fetch returns one batch at a time.
func (r *readRig) fetch(c *rpc.Call) {
	var req wire.FetchRequest
	r.Must(c.Decode(&req))
	r.read[wire.PartitionID{Topic: req.Partitions[0].Topic, Partition: req.Partitions[0].Partition}]++
	f := &dataplane.Fetch{Positions: req.Partitions, MaxBytes: 1, Form: dataplane.Bytes}
	f.Done = func(err error) {
		r.Must(err)
		c.Reply(&wire.FetchResponse{Partitions: f.Results})
		f.Release()
	}
	if read := func() { r.s.Data.Fetch(f) }; req.Partitions[0].Topic == r.slow {
		r.slowReads = append(r.slowReads, read)
	} else {
		r.reads = append(r.reads, read)
	}
}

func (r *readRig) finish() {
	reads := r.reads
	r.reads = nil
	for _, read := range reads {
		read()
	}
	r.Settle()
}

func (r *readRig) join(group string, member int) {
	r.s.Serve(&Request{
		Caller: new(admission.Caller), Group: group, Member: fmt.Sprint(member), Add: r.ids, MaxRecords: 1, MaxBytes: 1 << 20, MaxWait: time.Minute,
	}, func(_ *Response, err error) { r.Must(err) })
	r.Settle()
}

func TestReadsInFlightAreBounded(t *testing.T) {
	r := newReadRig(t, maxGroupReads+8, 1)
	for n := 1; n <= 6; n++ {
		r.join(fmt.Sprint("g", n), 0)
		if want := min(n*maxGroupReads, maxReads+n); len(r.reads) != want {
			t.Fatalf("%d groups have %d reads in flight, want %d", n, len(r.reads), want)
		}
	}
	for len(r.reads) > 0 {
		r.finish()
	}
	if len(r.read) != len(r.ids) || !r.s.readBudget.TryTake(maxReads) {
		t.Errorf("%d of %d partitions were read, or a read has kept its place", len(r.read), len(r.ids))
	}
}

func TestStreamsTakeTurnsWithOneRead(t *testing.T) {
	r := newReadRig(t, 2, 20)
	r.Must(r.Submit(coord.CreateTopic{Name: wire.RetryTopic("g", "t"), Partitions: 2}))
	r.s.readBudget.TryTake(maxReads) // for other groups
	for member := range 20 {
		r.join("g", member)
	}
	for range 8 {
		r.finish()
	}
	if len(r.read) != 4 {
		t.Errorf("got the reads %v, want some of both partitions and of their retries", r.read)
	}
}

func TestFetchTakesWhatHasArrivedSinceTheLastOne(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1")
	r.expect(r.send("m", 10), "got 0:1")
	for _, record := range []string{"b=1", "c=1", "d=1"} {
		r.Append(r.p, record)
		r.Settle()
	}
	r.expect(r.send("m", 10), "got 1:1 2:1 3:1")
	if r.backgroundReads != 0 {
		t.Errorf("%d background reads of records that were in memory", r.backgroundReads)
	}
}

func TestScanPassesBlockedRecordsWithoutTicks(t *testing.T) {
	r := newRig(t)
	r.setOrder("key")
	large := "a=" + strings.Repeat("x", readBytes/2)
	for range 3 * maxReadAhead / (readBytes / 2) {
		r.Append(r.p, large)
	}
	r.Append(r.p, "b=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.expect(r.send("m", 1), "got 24:1")
}

func TestReadAheadEvictsNoBatchThatExceedsTheCache(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a="+strings.Repeat("x", 5<<20))
	r.Append(r.p, slices.Repeat([]string{"b=" + strings.Repeat("x", readBytes/2)}, 8)...)
	r.expect(r.send("m", 100), "got 0:1")
}

// One partition's batches are too large for readAhead, and take longer to read. The cache ages out between two polls.
func TestSlowMemberGetsEachPartitionInTurn(t *testing.T) {
	r := &readRig{Host: nodetest.New(t), read: map[wire.PartitionID]int{}}
	r.s = New(Config{Node: r.Node, Data: r.NewPlane(admission.Config{}), Work: r.Work, NewID: r.NewID})
	r.Attach(func(*coord.Image) { r.s.Refresh() }, node.Handlers{peer.APILoadShares: r.load, peer.APISaveShares: r.save, wire.APIFetch: r.fetch})
	r.Must(r.Submit(coord.CreateInternalTopic{ID: coord.GroupsTopic, Partitions: 1}))
	for i, size := range []int{1, 2 * maxReadAhead} {
		p := r.Create(fmt.Sprint("t", i))
		r.Append(p, slices.Repeat([]string{"k=" + strings.Repeat("x", size)}, 11)...)
		r.ids, r.slow = append(r.ids, p.ID()), p.ID().Topic
	}
	polls := map[wire.PartitionID]int{}
	for epoch := range int32(11) {
		answered := false
		r.s.Serve(&Request{
			Caller: new(admission.Caller), Group: "g", Member: "m", Epoch: epoch, Add: r.ids, MaxRecords: 1, MaxBytes: 8 << 20, MaxWait: time.Second,
		}, func(resp *Response, err error) {
			r.Must(err)
			if answered = true; epoch > 0 {
				polls[resp.Deliveries[0].ID]++
			}
		})
		for range 55 {
			r.Settle()
			slow := r.slowReads
			r.slowReads = nil
			r.finish()
			r.reads = append(r.reads, slow...)
			r.finish()
			r.Advance(100 * time.Millisecond)
		}
		if !answered {
			t.Fatal("a poll got no response")
		}
	}
	if polls[r.ids[0]] != 5 || polls[r.ids[1]] != 5 {
		t.Errorf("ten polls served %v", polls)
	}
}

func TestBacklogIsDecodedOutsideTheMachine(t *testing.T) {
	// A read brings minPrefetch records.
	f := func(name string, fetch int, prepare func(*rig), want bool) {
		t.Helper()
		r := newRig(t)
		for range 4 {
			r.Append(r.p, slices.Repeat([]string{"k=" + strings.Repeat("x", readBytes/minPrefetch-wire.HeaderSize-32)}, minPrefetch)...)
		}
		prepare(r)
		used := r.s.readBudget.Used()
		for first := 0; first < 2*minPrefetch; first += fetch {
			deliveries := "got"
			for i := range fetch {
				deliveries += fmt.Sprintf(" %d:1", first+i)
			}
			r.expect(r.send("m", fetch), deliveries)
		}
		q := r.s.machines["g"].partitions.list[0].streams[source].q
		if end, _ := q.NextPrefetch(0); end > q.Next() != want || r.backgroundReads > 0 || r.s.readBudget.Used() != used {
			t.Errorf("%s: cached up to %d, %d ordinary reads, %d reads counted", name, end, r.backgroundReads, r.s.readBudget.Used()-used)
		}
	}

	f("large fetches", minPrefetch, func(*rig) {}, true)
	f("small fetches", minPrefetch/2, func(*rig) {}, false)
	f("many reads of other groups", minPrefetch, func(r *rig) { r.s.readBudget.TryTake(maxReads / 2) }, false)
}

func TestNewRecordsDoNotStarveAnInheritedOne(t *testing.T) {
	r := newRig(t)
	r.setOrder("key")
	r.Append(r.p, "a=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.Advance(queue.MaxCacheAge + time.Second)
	r.epochs["m"] = OpenEpoch
	r.Append(r.p, "b=1")
	r.expect(r.send("m", 9), "got 1:1") // and the read for offset 0 begins
	r.Append(r.p, "c=1")
	r.expect(r.send("m", 9), "got 0:2 2:1")
}

func TestOldAcknowledgementBeforeTheInheritedRecordStrandsNoOther(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.Advance(queue.MaxCacheAge + time.Second)
	r.epochs["m"] = OpenEpoch
	r.Append(r.p, "b=1")
	r.expect(r.send("m", 9), "got 1:1")
	r.expect(r.send("m", 9, 0, 1), "got 0:2; "+queue.ErrNotHeld.Error())
	r.expect(r.send("m", 0, 0), "got")
	if r.stored.Offset != 2 {
		t.Errorf("the queue has finished %d records, want 2", r.stored.Offset)
	}
}
