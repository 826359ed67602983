package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A crowdRig has a topic of two partitions, and so many readers that have all of the first.
type crowdRig struct {
	*rig
	id wire.TopicID
}

func newCrowdRig(t *testing.T, readers int, set ...func(*Config)) crowdRig {
	r := crowdRig{rig: newRig(t, set...)}
	r.id = r.create("t", 2)
	r.write(r.id, 0, "a")
	for range readers {
		r.read(r.waiting(0, 0, time.Second))
	}
	r.write(r.id, 0, "b")
	r.write(r.id, 1, "a", "b")
	return r
}

// waiting is fetchOf for who would wait so long.
func (r crowdRig) waiting(partition int32, at wire.Offset, wait time.Duration) *wire.FetchRequest {
	req := fetchOf(r.id, partition, at)
	req.MaxWaitMillis = uint32(wait.Milliseconds())
	return req
}

// follow asks for the second record of a partition, which is there.
func (r crowdRig) follow(partition int32, wait time.Duration) *pending {
	return r.begin(r.waiting(partition, 1, wait), new(wire.FetchResponse))
}

// next takes the first ticket out of the line.
func (r crowdRig) next() ticket {
	r.t.Helper()
	if len(r.b.line) == 0 {
		r.t.Fatal("nobody has lined up")
	}
	return <-r.b.line
}

// allButTheLine lets everything happen, while the line stands still.
func (r crowdRig) allButTheLine() {
	for worked := true; worked; {
		worked = false
		for _, s := range r.b.Steps(nil) {
			worked = s.Kind != StepLine && r.b.Step(s) || worked
		}
	}
}

func (r crowdRig) wantValues(p *pending, want ...string) {
	r.t.Helper()
	if p.answers != 1 || p.err != nil {
		r.t.Fatalf("answered %d times: %v", p.answers, p.err)
	}
	if got := valuesOf(r.t, p.resp.(*wire.FetchResponse).Partitions[0].Data); !slices.Equal(got, want) {
		r.t.Errorf("got %q, want %q", got, want)
	}
}

func TestWhoLinesUp(t *testing.T) {
	f := func(name string, r crowdRig, partition int32, wait time.Duration, want bool) {
		t.Helper()
		p := r.follow(partition, wait)
		r.allButTheLine()
		if lined := p.answers == 0; lined != want {
			t.Errorf("%s: lined up %v", name, lined)
		}
		if r.settle(); p.answers != 1 || p.err != nil || r.b.lot.count() != 0 {
			t.Errorf("%s: answered %d times (%v), %d are parked", name, p.answers, p.err, r.b.lot.count())
		}
	}
	f("one of a crowd", newCrowdRig(t, crowd), 0, time.Second, true)
	f("one of fewer", newCrowdRig(t, crowd-1), 0, time.Second, false)
	f("a reader of another partition", newCrowdRig(t, crowd), 1, time.Second, false)
	f("who will not wait", newCrowdRig(t, crowd), 0, 0, false)
	f("where nobody is held back", newCrowdRig(t, crowd, func(c *Config) { c.CatchUpRate = 0 }), 0, time.Second, false)

	r := newCrowdRig(t, crowd)
	r.b.lot.max = 0
	f("where no more can be parked", r, 0, time.Second, false)

	r = newCrowdRig(t, crowd)
	for range cap(r.b.line) {
		r.b.line <- ticket{f: new(fetch), resumed: 1}
	}
	f("where the line is full", r, 0, time.Second, false)
}

// TestLineInOrder: the woken line up too, are called in their order, and get what came meanwhile.
func TestLineInOrder(t *testing.T) {
	r := newCrowdRig(t, crowd)
	woken, first := r.begin(r.waiting(0, 2, time.Second), new(wire.FetchResponse)), r.follow(0, time.Second)
	r.begin(&wire.ProduceRequest{Acks: wire.AcksNone, Batches: []wire.Batch{batchOf(t, wire.BuilderOptions{Topic: r.id}, "c")}}, nil)
	r.allButTheLine()
	r.b.callUp(r.next())
	r.wantValues(first, "b", "c")
	if woken.answers != 0 {
		t.Error("the second was answered with the first")
	}
	second := r.next()
	if n := second.f.awaits; n != 0 {
		t.Errorf("%d waiters of his time as a parked one would be asked again", n)
	}
	r.b.callUp(second)
	r.wantValues(woken, "c")
}

// TestLineKeepsNobody: not beyond his time, nor from a broker that stops; and his ticket is
// not that of whom his fetch serves next.
func TestLineKeepsNobody(t *testing.T) {
	for name, end := range map[string]func(crowdRig){
		"time": func(r crowdRig) { r.now.Mono += time.Second },
		"stop": func(r crowdRig) { r.b.unpark() },
	} {
		r := newCrowdRig(t, crowd)
		p := r.follow(0, time.Second/2)
		end(r)
		r.allButTheLine()
		r.wantValues(p, "b")
		old := r.next()
		old.f.state.Store(parked)
		if r.b.callUp(old); !old.f.state.CompareAndSwap(parked, looking) {
			t.Errorf("%s: a ticket held after its answer", name)
		}
	}
}

// TestLinePace: while somebody produces the line takes its share of the processors, and no more.
func TestLinePace(t *testing.T) {
	f := func(took time.Duration, producing bool, want time.Duration) {
		t.Helper()
		const turns = 1000
		r := newCrowdRig(t, 0)
		r.b.linePace = processorPace(2)
		for range crowd + turns { // who ask for the same stay of one round
			req := r.waiting(0, 0, maxFetchWait)
			r.b.ServeCall(wire.NewCall(req.API(), 0, req.AppendTo(nil, 0), func([]byte, []wire.FileRange) { r.now.Mono += took }))
		}
		r.b.linePace.rest(0, r.b.count.batches.Load(), mem.Now{Mono: r.now.Mono - time.Second})
		began := r.now.Mono
		for range turns {
			if producing {
				r.b.count.batches.Add(1)
			}
			rest := r.b.callUp(r.next())
			r.now.Mono += rest
		}
		if each := (r.now.Mono - began) / turns; each < want*97/100 || each > want*103/100 {
			t.Errorf("answers of %v, producing %v: one each %v, want %v", took, producing, each, want)
		}
	}
	const answer = 50 * time.Microsecond
	f(answer, true, turnCost*answer)
	f(answer, false, answer)
	f(turnLongest*3/2, true, turnCost*turnLongest)
}

// TestLineMoves: a broker that runs calls its line up by itself, long before anybody's time is up.
func TestLineMoves(t *testing.T) {
	bubble(t, func(t *testing.T, l *live, _ *storage.MemFS, network *wire.MemNet) {
		c := dial(t, network, "broker:1")
		defer c.Close()
		id := createOn(t, c, "t", 1)
		sendOn(t, c, batchOf(t, wire.BuilderOptions{Topic: id}, "a"))
		req := crowdRig{id: id}.waiting(0, 0, maxFetchWait)
		began := time.Now()
		for range 2 * crowd { // who ask for the same stay of one round
			do(t, c, req, new(wire.FetchResponse))
		}
		_, p, err := l.b.reader(wire.PartitionID{Topic: id})
		if err != nil {
			t.Fatal(err)
		}
		if n, took := p.Audience().Size(), time.Since(began); n != 2*crowd || took >= maxFetchWait {
			t.Errorf("%d readers were counted and served in %v", n, took)
		}
	})
}
