package client_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var lookupSeeds = flag.Uint64("lookup-seeds", 0, "seeds of TestLookupEqualsScan")

// A lookupRun changes a topic and its cluster at random, and compares look-ups with full scans.
type lookupRun struct {
	*logRig
	rnd        *rand.Rand
	store      *vfs.MemFS
	compacted  bool
	partitions int32
	written    int
	matches    int
}

func TestLookupEqualsScan(t *testing.T) {
	testenv.Medium(t)
	seeds := uint64(9)
	if testenv.Quick() {
		seeds = 3
	}
	for seed := range max(seeds, *lookupSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runLookups(t, seed) }) })
	}
}

func runLookups(t *testing.T, seed uint64) {
	store := vfs.NewMemFS(seed)
	r := &lookupRun{logRig: newLogRig(t, 3, tierOn(store)), rnd: rand.New(rand.NewPCG(seed, 0)), store: store,
		compacted: seed%3 == 1, partitions: 1}
	kind := [][]string{nil, {"cleanup.policy=compact", "compaction.repartition=allow"}, {"tier=on", "local.retention.bytes=1"}}[seed%3]
	r.ok(r.create(append(kind, "index.keys=on", "index.headers=trace", "segment.bytes=8KiB")...))
	steps := []func(){r.transact, r.transact, r.compactOrPurge, r.grow, r.crash, r.diverge, r.damage, r.damage, r.alter}
	for _, i := range r.rnd.Perm(len(steps)) {
		r.write(100)
		time.Sleep(time.Duration(r.rnd.IntN(2000)) * time.Millisecond)
		steps[i]()
		r.write(30)
		r.compare()
	}
	if r.matches < 100 {
		t.Fatalf("the look-ups found only %d records", r.matches)
	}
}

// term is null, empty, frequent, or one of a few that change as the run goes on.
func (r *lookupRun) term(near int) []byte {
	switch r.rnd.IntN(12) {
	case 0:
		return nil
	case 1:
		return []byte{}
	case 2:
		return []byte("hot")
	}
	return fmt.Append(nil, near/4+r.rnd.IntN(20))
}

func (r *lookupRun) record() client.Record {
	r.written++
	record := client.Record{Topic: "t", Key: r.term(r.written), Value: fmt.Appendf(nil, "%040d", r.written),
		Time: time.UnixMilli(int64(r.written + r.rnd.IntN(200)))}
	if r.compacted && record.Key == nil {
		record.Key, record.Value = []byte("hot"), nil
	}
	for range r.rnd.IntN(3) {
		record.Headers = append(record.Headers, r.header(r.written))
	}
	return record
}

func (r *lookupRun) header(near int) wire.Header {
	return wire.Header{Key: []byte([]string{"trace", "trace", "user"}[r.rnd.IntN(3)]), Value: r.term(near)}
}

func (r *lookupRun) write(n int) {
	p, err := r.c.NewProducer(client.ProducerOptions{BatchBytes: 1024, Codec: []wire.Codec{wire.None, wire.Zstd}[r.rnd.IntN(2)]})
	r.ok(err)
	defer p.Close()
	for range n {
		r.ok(p.ProduceAsync(r.t.Context(), r.record(), nil))
	}
	r.ok(p.Flush(r.t.Context()))
}

func (r *lookupRun) transact() {
	ctx := r.t.Context()
	tx, err := r.c.NewTxnProducer(ctx, "tx", client.TxnOptions{})
	r.ok(err)
	defer tx.Close()
	for _, end := range []func(context.Context) error{tx.Abort, tx.Commit} {
		r.ok(tx.Begin())
		for range 20 {
			r.ok(errorOf(tx.Produce(ctx, r.record())))
		}
		r.write(20)
		r.compare()
		r.ok(end(ctx))
	}
}

func (r *lookupRun) compactOrPurge() {
	if r.compacted {
		r.ok(errorOf(r.c.CompactTopic(r.t.Context(), "t")))
		return
	}
	r.trim(r.state().End / 3)
	r.compare()
	r.ok(r.purge("t"))
}

func (r *lookupRun) grow() {
	r.partitions += 2
	r.ok(r.c.AddPartitions(r.t.Context(), "t", r.partitions, false))
}

// comeBack restarts a broker, and has it lead again, so that its index serves.
func (r *lookupRun) comeBack(n int) {
	r.Restart(n)
	r.Await("the broker leads again", func() bool { return r.c.TransferLeader(r.t.Context(), r.id, wire.NodeID(n)) == nil })
}

func (r *lookupRun) crash() {
	leader := int(r.state().Leader)
	r.CutPower(leader)
	r.write(30)
	r.compare()
	r.comeBack(leader)
}

// diverge has a leader append and index records that it must later truncate.
func (r *lookupRun) diverge() {
	leader := int(r.state().Leader)
	b := wire.NewBuilder(wire.BuilderOptions{Topic: r.id.Topic})
	for range 30 {
		r.ok(errorOf(b.Add(1, []byte("lost"), make([]byte, 50), nil)))
	}
	buf, err := b.Build()
	r.ok(err)
	defer buf.Release()
	r.Isolate(leader)
	var resp wire.ProduceResponse
	r.ok(r.Call(leader, &wire.ProduceRequest{Acks: wire.AcksLeader, TimeoutMillis: 1000, Batches: []wire.Batch{buf.B}}, &resp))
	if code := resp.Results[0].Code; code != wire.CodeOK {
		r.t.Fatalf("the isolated leader responds with %v", code)
	}
	time.Sleep(2 * time.Second)
	r.Kill(leader)
	r.write(100)
	r.comeBack(leader)
}

func (r *lookupRun) damage() {
	for _, disk := range []*vfs.MemFS{r.store, r.Disk(1), r.Disk(2), r.Disk(3)} {
		for _, name := range filesWithSuffix(disk, "/", ".keys") {
			if r.rnd.IntN(2) == 0 && disk.FlipBit(name, r.rnd.Int64N(600), 3) != nil {
				disk.Remove(name)
			}
		}
	}
}

func (r *lookupRun) alter() {
	change := []wire.Setting{{Key: "index.headers", Value: "a,user,trace"}, {Key: "index.headers", Value: "user"}, {Key: "index.keys", Value: "off"}}
	r.set(change[r.rnd.IntN(len(change))])
}

func (r *lookupRun) scan(o client.LookupOptions) (all []client.Message) {
	x, err := r.c.NewConsumer(client.ConsumerOptions{ReadUncommitted: o.ReadUncommitted})
	r.ok(err)
	defer x.Close()
	for err = x.AssignTopic(r.t.Context(), "t", o.Range); err == nil; {
		var records []client.Message
		records, err = x.Poll(r.t.Context())
		for _, m := range records {
			client.Detach(&m.Record)
			all = append(all, m)
		}
	}
	if !errors.Is(err, client.ErrEnd) {
		r.t.Fatal(err)
	}
	return all
}

func describe(all []client.Message, f wire.Filter) (lines []string) {
	for _, m := range all {
		if f.Matches(&m.Record) {
			lines = append(lines, fmt.Sprintf("%d@%d %d %q %s %q", m.Partition, m.Offset, m.Time, m.Key, m.Value, m.Headers))
		}
	}
	slices.Sort(lines)
	return lines
}

func (r *lookupRun) compare() {
	o := client.LookupOptions{ReadUncommitted: r.rnd.IntN(2) != 0, Range: client.Range{To: client.End()}}
	if from := r.rnd.Int64N(int64(r.written)); r.rnd.IntN(4) == 0 {
		o.Range = client.Range{From: client.AtTime(client.EventTime, from), To: client.AtTime(client.EventTime, from+400)}
	}
	if !o.ReadUncommitted {
		o.Range.To = o.Range.To.Stable() // or it would wait for the transaction of transact
	}
	all := r.scan(o)
	for range 12 {
		near := r.written - r.rnd.IntN(1+r.rnd.IntN(r.written))
		o.Filter = wire.Filter{Key: r.term(near)}
		if r.rnd.IntN(3) == 0 {
			o.Filter.Key = nil
		}
		if o.Filter.Key == nil || r.rnd.IntN(8) == 0 {
			o.Filter.Headers = []wire.Header{r.header(near)}
		}
		got := describe(r.lookup(o), wire.Filter{})
		// Markers and compaction may change the log in between, so only a log at rest can differ.
		for want := describe(all, o.Filter); !slices.Equal(got, want); want = describe(all, o.Filter) {
			all = r.scan(o)
			if slices.Equal(want, describe(all, o.Filter)) {
				r.t.Fatalf("%+v:\n got %q\nwant %q", o, got, want)
			}
			got = describe(r.lookup(o), wire.Filter{})
		}
		r.matches += len(got)
	}
}
