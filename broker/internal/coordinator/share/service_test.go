package share

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A rig is a service on one node, with a coordinator that holds the state of one partition.
type rig struct {
	*nodetest.Host
	t *testing.T
	s *Service
	p *repl.Partition

	stored     peer.ShareState
	stalled    bool     // the coordinator responds only at resume
	held       []func() // its responses
	failing    bool
	leaving    []uint64 // members that its responses name
	concurrent bool     // as Request.Concurrent
	epochs     map[string]int32

	saves, backgroundReads int
}

func newRig(t *testing.T, settings ...string) *rig { return newRigAt(t, coord.MaxLevel, settings...) }

func newRigAt(t *testing.T, level coord.Level, settings ...string) *rig {
	r := &rig{Host: nodetest.NewAtLevel(t, level), t: t, epochs: map[string]int32{}}
	data := r.NewPlane(admission.Config{})
	r.s = New(Config{Node: r.Node, Data: data, Work: r.Work, NewID: r.NewID})
	r.Attach(func(*coord.Image) { r.s.Refresh() }, node.Handlers{peer.APILoadShares: r.coordinate, peer.APISaveShares: r.coordinate, wire.APIFetch: r.fetch})
	r.Must(r.Submit(coord.CreateInternalTopic{ID: coord.GroupsTopic, Partitions: 1}))
	r.p = r.Create("t", settings...)
	return r
}

func (r *rig) fetch(c *rpc.Call) {
	var req wire.FetchRequest
	r.Must(c.Decode(&req))
	if r.backgroundReads++; r.backgroundReads > 1000 {
		r.t.Fatal("it reads in a circle")
	}
	f := &dataplane.Fetch{Positions: req.Partitions, MaxBytes: int64(req.MaxBytes), Form: dataplane.Bytes}
	f.Done = func(err error) {
		r.Must(err)
		c.Reply(&wire.FetchResponse{Partitions: f.Results})
		f.Release()
	}
	r.s.Data.Fetch(f)
}

func (r *rig) coordinate(c *rpc.Call) {
	if r.failing {
		c.ReplyError(wire.CodeCoordinatorUnavailable)
		return
	}
	var result peer.ShareResult
	var resp wire.Message
	if c.API == peer.APILoadShares {
		var load peer.LoadSharesRequest
		r.Must(c.Decode(&load))
		r.stored.Token, r.stored.Sequence = load.Token, 0
		result.Offset, result.Metadata = r.stored.Offset, r.stored.Metadata
		resp = &peer.LoadSharesResponse{Results: []peer.ShareResult{result}}
	} else {
		var save peer.SaveSharesRequest
		r.Must(c.Decode(&save))
		if st := save.States[0]; st.Token != r.stored.Token {
			result.Code = wire.CodeConflict
		} else if st.Sequence > r.stored.Sequence {
			r.stored = st
			r.saves++
		}
		result.Leaving = r.leaving
		resp = &peer.SaveSharesResponse{Results: []peer.ShareResult{result}}
	}
	r.held = append(r.held, func() { c.Reply(resp) })
	if !r.stalled {
		r.resume()
	}
}

func (r *rig) setOrder(order string) { r.set("share.order", order) }

func (r *rig) set(key, value string) {
	settings := group.SettingsOf(r.Node.Image(), "g")
	r.Must(settings.Set(key, &value))
	op, err := settings.Store("g")
	r.Must(err)
	r.Must(r.Submit(coord.Put{Ops: []coord.Op{op}}))
}

func (r *rig) resume() {
	held := r.held
	r.stalled, r.held = false, nil
	for _, respond := range held {
		respond()
	}
}

// An outcome describes a response, and is empty until that arrives.
type outcome struct{ text string }

// send makes a request of a member, which accepts some offsets and fetches so many records.
func (r *rig) send(member string, records int, accepted ...wire.Offset) *outcome {
	req := &Request{
		Concurrent: r.concurrent,
		Caller:     new(admission.Caller), Group: "g", Member: member, Epoch: r.epochs[member],
		Add: []wire.PartitionID{r.p.ID()}, MaxRecords: records, MaxBytes: 1 << 20, MaxWait: time.Second,
	}
	r.epochs[member]++
	for _, offset := range accepted {
		req.Acks = []Acks{{r.p.ID(), []queue.Ack{{First: accepted[0], Last: offset, Types: []int8{queue.Accept}}}}}
	}
	o := new(outcome)
	r.s.Serve(req, func(resp *Response, err error) {
		if o.text != "" {
			r.t.Fatal("a request was answered twice")
		}
		if err != nil {
			o.text = err.Error()
			return
		}
		o.text = "got"
		for _, d := range resp.Deliveries {
			for _, p := range d.Picks {
				o.text += fmt.Sprintf(" %d:%d", p.Label(), p.Deliveries)
			}
		}
		if len(accepted) > 0 && resp.AckErrors[0] != nil {
			o.text += "; " + resp.AckErrors[0].Error()
		}
	})
	r.Settle()
	return o
}

func (r *rig) expect(o *outcome, want string) {
	r.t.Helper()
	if o.text != want {
		r.t.Fatalf("got %q, want %q", o.text, want)
	}
}

func TestOneWriteHoldsAcknowledgementsAndLocks(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1", "b=1", "c=1")
	r.expect(r.send("m", 2), "got 0:1 1:1")
	before := r.saves
	r.expect(r.send("m", 2, 0, 1), "got 2:1")
	if r.saves != before+1 || r.stored.Offset != 2 {
		t.Fatalf("%d writes stored offset %d, want one and offset 2", r.saves-before, r.stored.Offset)
	}
	waiting := r.send("m", 2)
	r.Append(r.p, "d=1")
	r.Settle()
	r.expect(waiting, "got 3:1")
}

func TestResponsesWaitForTheCoordinator(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1", "b=1", "c=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.stalled = true
	first := r.send("m", 1, 0)
	r.Advance(storeTimeout - time.Second)
	r.expect(first, "")
	r.Advance(2 * time.Second)
	r.expect(first, "got; "+errNotStoring.Error())

	second := r.send("other", 1)
	r.resume()
	r.Settle()
	r.expect(second, "got 1:1") // it was never sent
}

func TestFencedLeaderConfirmsAndHandsOutNothingStale(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1", "b=1", "c=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.stored = peer.ShareState{Offset: 2} // a successor has finished two records
	r.expect(r.send("m", 1, 0), "got; "+errReloading.Error())
	r.expect(r.send("m", 1), "got 2:1")
}

func TestSessionEndsIfItsLocksAreLoadedAgain(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.stored.Token = 0
	r.Advance(checkInterval + time.Second)
	r.expect(r.send("m", 1, 0), ErrNoSession.Error())
	r.epochs["m"] = OpenEpoch
	r.expect(r.send("m", 1), "got 0:2")
}

func TestTopicQuotaDelaysRecords(t *testing.T) {
	r := newRig(t, "quota.requests=1")
	r.Append(r.p, "a=1", "b=1", "c=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.expect(r.send("m", 1), "got 1:1") // on credit
	third := r.send("m", 1)
	r.expect(third, "")
	r.Advance(2 * time.Second)
	if third.text == "got" {
		third = r.send("m", 1)
	}
	r.expect(third, "got 2:1")
}

func TestIdleGroupLeavesNothingBehind(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1", "b=1")
	r.expect(r.send("m", 1), "got 0:1")
	r.Advance(minSessionIdle + time.Minute)
	s := r.s
	got := fmt.Sprint(len(s.machines), s.sessionBudget.Used(), s.entryBudget.Used(), s.stats.tracked.Load(), s.stats.cached.Load()+s.readBudget.Used())
	if got != "0 0 0 0 0" {
		t.Fatalf("machines, sessions, their partitions, records and cached bytes: got %s, want none", got)
	}
	r.expect(r.send("other", 2), "got 0:2 1:1")
}

func TestUnknownPartitionsTakeNoPlaceOfOthers(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1")
	r.s.entryBudget, r.s.refusedBudget = mem.NewBudget(1), mem.NewBudget(2)
	junk := &Request{Caller: new(admission.Caller), Group: "g", Member: "junk", MaxRecords: 1, MaxBytes: 1}
	for n := range int32(5) {
		junk.Add = append(junk.Add, wire.PartitionID{Topic: r.p.ID().Topic, Partition: n + 1})
	}
	refused := 0
	r.s.Serve(junk, func(resp *Response, err error) {
		r.Must(err)
		refused = len(resp.Deliveries)
	})
	r.expect(r.send("m", 1), "got 0:1")
	if refused != 5 || len(r.s.machines["g"].partitions.list) != 1 {
		t.Fatalf("%d partitions were refused and %d are kept, want 5 and 1", refused, len(r.s.machines["g"].partitions.list))
	}
}

func TestFailingCoordinatorShowsInHealth(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1")
	f := func(failing bool, wait time.Duration, want string) {
		t.Helper()
		r.failing = failing
		r.Advance(wait)
		var report health.Report
		r.s.Health(&report)
		got := ""
		for _, finding := range report.Findings() {
			got += finding.Kind
		}
		if got != want {
			t.Fatalf("got the findings %q, want %q", got, want)
		}
	}

	r.failing = true
	r.send("m", 1)
	f(true, stuckAfter/2, "")
	f(true, stuckAfter, "share_group_stuck") // it cannot load
	f(false, 2*time.Second, "")
	r.expect(r.send("m", 1), "got 0:1")
	r.failing = true
	r.send("m", 0, 0)
	f(true, stuckAfter+time.Second, "share_group_stuck") // it cannot store
	f(false, 2*time.Second, "")
}

func TestCloseFailsWaitingRequests(t *testing.T) {
	r := newRig(t)
	waiting := r.send("m", 1)
	r.s.Close()
	r.Settle()
	r.expect(waiting, wire.CodeShuttingDown.Error())
	r.expect(r.send("other", 1), wire.CodeShuttingDown.Error())
}

func TestCopyIsLoadedOnlyForARequest(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1", "b=1")
	r.expect(r.send("m", 1), "got 0:1")
	before := r.stored
	r.Must(r.Submit(coord.MirrorTopic{ID: r.p.ID().Topic, Rewind: []wire.Offset{2}, Link: coord.Op{Table: "links", Key: "t"}}))
	r.Advance(time.Minute) // beyond the lock
	if r.stored.Token != before.Token || r.stored.Sequence != before.Sequence {
		t.Fatalf("a session from before the failback has changed the state from %+v to %+v", before, r.stored)
	}
	r.expect(r.send("other", 1), "got 1:1")
}

func TestDeposedLeaderLoadsNothing(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1")
	// The change is made in place, so that the local replica does not hear of it and still leads.
	partition := r.Node.Image().Partition(r.p.ID())
	partition.Leader = r.Node.ID() + 1
	early := r.send("m", 1)
	if r.stored.Token != 0 {
		t.Fatalf("it has fenced its successor, and answered %q", early.text)
	}
	partition.Leader = r.Node.ID()
	r.Advance(tickInterval)
	r.expect(early, "got 0:1")
}

func TestNewQueueGetsTheRecordsKeptForIt(t *testing.T) {
	for named, want := range map[string]string{"g": "got 0:1", "other": ""} {
		r := newRigAt(t, feature.SafeQueueDefaults-1, "backlog.groups="+named)
		r.stored.Offset = -1
		r.Append(r.p, "a=1")
		r.expect(r.send("m", 1), want)
	}
}

func TestReasonsStayWithAcknowledgementsOfRedrivenRecords(t *testing.T) {
	parts := splitAcks([]queue.Ack{{First: 4, Last: 5, Types: []int8{queue.Reject}, Reason: "no card"}}, map[wire.Offset]wire.Offset{5: 0})
	if parts[source][0].Reason != "no card" || parts[redriven][0].Reason != "no card" {
		t.Fatalf("got %+v", parts)
	}
}

// Each attempt uses up create-rate that clients need.
func TestFailingLetterTopicsAreTriedRarely(t *testing.T) {
	for _, refusal := range []wire.Code{wire.CodePartitionQuota, wire.CodeQuota, wire.CodeOffline} {
		r, attempts := newRig(t), 0
		r.s.TxnTimeout = time.Minute
		r.s.Prepare = func(_ *admission.Caller, _, _ string, done func(error)) {
			attempts++
			done(refusal)
		}
		r.Append(r.p, "a=1")
		dead := state.State{Next: 1, Runs: []state.Run{{Length: 1, Deliveries: 1, Kind: state.Rejected}}}
		r.stored.Offset, r.stored.Metadata = dead.Encode()
		r.send("m", 1)
		r.Advance(2 * time.Minute)
		if attempts < 5 || attempts > 20 {
			t.Errorf("%v: %d attempts in two minutes, want 5 to 20", refusal, attempts)
		}
	}
}
