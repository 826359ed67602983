package dataplane_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

type dedupRig struct {
	*nodetest.Host
	t *testing.T
	d *dataplane.Plane
	p *repl.Partition
}

func newDedupRig(t *testing.T) *dedupRig {
	r := &dedupRig{Host: nodetest.New(t), t: t}
	r.d = r.NewPlane(admission.Config{})
	r.Attach(r.d.Dedup.Changed, nil)
	r.p = r.Create("t", "dedup.header=id", "dedup.window=1m")
	return r
}

// batch has a record for each letter, which is its value and, in lower case, its id.
func (r *dedupRig) batch(producer wire.ProducerID, sequence int32, ids string) wire.Batch {
	b := wire.NewBuilder(wire.BuilderOptions{Topic: r.p.ID().Topic, Producer: producer, BaseSequence: sequence})
	for _, id := range []byte(ids) {
		_, err := b.Add(r.Now().Wall, nil, []byte{id}, []wire.Header{{Key: []byte("id"), Value: bytes.ToLower([]byte{id})}})
		r.Must(err)
	}
	built, err := b.Build()
	r.Must(err)
	return built.B
}

// want produces batches in one request, and compares the code, the base and the repeats of each.
func (r *dedupRig) want(want string, batches ...wire.Batch) {
	r.t.Helper()
	p := &dataplane.Produce{Acks: wire.AcksAll, Batches: batches}
	r.Must(r.Wait(func(done func(error)) {
		p.Done = done
		r.d.Produce(p)
	}))
	var got []string
	for _, result := range p.Results {
		got = append(got, fmt.Sprint(result.Code.Error(), " ", result.Base, " ", result.Repeats))
	}
	if fmt.Sprint(got) != "["+want+"]" {
		r.t.Fatalf("got %v, want %s", got, want)
	}
}

func TestRetryIsNoRepeat(t *testing.T) {
	r := newDedupRig(t)
	for range 2 {
		r.want("OK 0 []", r.batch(7, 0, "ab"))
		r.want("OK 2 [0 2]", r.batch(7, 2, "acc"))
		r.want("OK 5 [0]", r.batch(7, 5, "c"))
	}
	r.want("SEQUENCE_REUSED -1 []", r.batch(7, 0, "xy"))
	r.want("TIMEOUT -1 []", r.batch(7, 2, "xyz")) // the CRC of a thinned batch says nothing
	r.want("OK 6 []", r.batch(7, 6, "d"))
}

// A record that the partition refuses is no original for the next batch.
func TestRefusedBatchHasNoOriginals(t *testing.T) {
	r := newDedupRig(t)
	r.want("UNKNOWN_PRODUCER -1 [] OK 0 [] OK 2 [1]", r.batch(7, 5, "a"), r.batch(8, 0, "ab"), r.batch(9, 0, "cb"))
}

func TestRepeatsAndConflictsAreCounted(t *testing.T) {
	r := newDedupRig(t)
	r.want("OK 0 [1]", r.batch(7, 0, "aaA"))
	r.want("OK 3 [0]", r.batch(8, 0, "Ab"))
	r.want("OK 5 []", r.batch(9, 0, "B"))
	var text strings.Builder
	w := metrics.NewWriter(&text)
	r.d.Dedup.WriteMetrics(w)
	r.Must(w.Flush())
	for _, want := range []string{"teralog_dedup_repeats_total 2", "teralog_dedup_conflicts_total 2"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("want %s in\n%s", want, &text)
		}
	}
}

func TestWritesWaitForMemoryForIDs(t *testing.T) {
	r := newDedupRig(t)
	taken := r.d.Memory.Max() - r.d.Memory.Used() - 4<<10
	if !r.d.Memory.TryTake(taken) {
		t.Fatal("the memory is in use")
	}
	r.want("OK 0 []", r.batch(7, 0, "a")) // it cannot be indexed
	r.want("BUSY -1 []", r.batch(8, 0, "a"))
	r.want("OK 0 []", r.batch(7, 0, "a"))
	healthtest.Want(t, r.d.Dedup.Health, r.Now(), "dedup_behind")
	r.d.Memory.Give(taken)
	r.want("OK 1 [0]", r.batch(8, 0, "a"))
	healthtest.Want(t, r.d.Dedup.Health, r.Now())

	r.Advance(2 * time.Minute)
	if used := r.d.Memory.Used(); used != 0 {
		t.Fatalf("an expired window keeps %d bytes", used)
	}
}
