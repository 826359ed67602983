package fetch

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

var want = logtest.Want

// A pair connects a Client and a Server for one partition. The leader has a real
// log with one record; the follower only records its results.
type pair struct {
	*logtest.Fixture
	server   *Server
	source   *Source
	cursor   *Cursor
	epoch    wire.Epoch // the leader's
	network  []func()
	requests []peer.ReplicaFetchRequest
	results  []wire.Code
	commits  []wire.Offset // high watermarks that came without a result
	takes    bool          // the leader takes positions outside its event loop

	complete bool // the follower appends each result whole
	stuck    bool // its event loop does not run
	noAhead  bool // the follower asks for no results ahead

	highWatermark wire.Offset
	flushAwaited  wire.Offset
	lastDone      func(*mem.Buf, error) // ends the newest request
	deaf          bool                  // the follower reads no responses
	unread        int
}

func newPair(t *testing.T) *pair {
	p := &pair{Fixture: logtest.New(t)}
	p.source, p.cursor = new(Source), new(Cursor)
	p.source.Init(p, p, p, p.Guard, sched.NewPool(p.Runtime))
	p.server = NewServer(p.Runtime, func(wire.PartitionID) *Source { return p.source })
	client := NewClient(p.Runtime, 2, p, Sizing{})
	client.AddDisk(p.Disk)
	p.cursor.Init(client, logtest.Name.ID, p.Disk, p)
	p.Append(0)
	return p
}

func (p *pair) FetchView() View {
	v := p.Log.View()
	return View{Log: v, End: v.End(), HighWatermark: p.highWatermark, FlushAwaited: p.flushAwaited, Epoch: p.epoch, Leading: true}
}

func (p *pair) Call(_ wire.NodeID, _ Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
	serve := func(c *rpc.Call) {
		if err := p.server.Serve(c); err != nil {
			c.ReplyError(err)
		}
	}
	p.lastDone = done
	r := req.(*peer.ReplicaFetchRequest)
	if p.noAhead {
		r.Ahead = 0
	}
	p.requests = append(p.requests, *r)
	read := func(body *mem.Buf, err error) {
		if p.deaf {
			p.unread++
			return
		}
		done(body, err)
	}
	p.network = append(p.network, func() { rpc.CallLocal(serve, req, resp, read) })
}

func (p *pair) Deliver(int, bool, mem.Now) {
	if !p.stuck {
		p.cursor.Apply(p.Runtime.Now())
	}
}

func (p *pair) Commit(highWatermark wire.Offset) { p.commits = append(p.commits, highWatermark) }

func (p *pair) Report(wire.NodeID, int64, *peer.ReplicaPosition, time.Duration) (taken, commits bool) {
	return p.takes, false
}

func (p *pair) Apply(r *peer.ReplicaResult, _ mem.Now) bool {
	p.results = append(p.results, r.Code)
	return p.complete
}

func (p *pair) report(end wire.Offset) {
	p.cursor.Report(1, LaneSync, peer.ReplicaPosition{ID: logtest.Name.ID, End: end}, p.Runtime.Now())
	p.cursor.Send()
}

// run lets d pass and delivers all requests.
func (p *pair) run(d time.Duration) {
	for p.Pass(d); len(p.network) > 0; p.Pass(0) {
		deliver := p.network[0]
		p.network = p.network[1:]
		deliver()
	}
}

func (p *pair) produce() {
	old := p.FetchView()
	p.Append(0)
	p.source.Announce(old, p.FetchView())
	p.source.Respond()
	p.run(0)
}

func TestOneResultPerToken(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.run(0)
	want(t, "results at the log end", p.results, "[]")
	p.produce()
	p.produce()
	want(t, "results", p.results, "[OK]")
	p.report(2)
	p.run(0)
	want(t, "results", p.results, "[OK OK]")
	_, at, _ := p.source.Position(2)
	want(t, "reported end", at.End, 2)
}

func TestStaleResultIsDropped(t *testing.T) {
	p := newPair(t)
	p.report(0)
	stale := &peer.ReplicaResult{Token: p.cursor.token}
	p.cursor.Stop()
	p.report(0)
	p.cursor.apply(stale, p.Pass(0))
	want(t, "results", p.results, "[]")
}

func TestOtherEpochGetsNoResult(t *testing.T) {
	p := newPair(t)
	p.epoch = 1
	p.report(0)
	p.run(0)
	want(t, "results", p.results, "[]")
}

func TestDelayWithholdsToken(t *testing.T) {
	p := newPair(t)
	p.report(0)
	p.run(0)
	p.cursor.Delay(fetchWait)
	p.report(0)
	p.run(fetchWait)
	want(t, "results during the delay", p.results, "[OK]")
	p.report(0)
	p.run(0)
	want(t, "results", p.results, "[OK OK]")
}

func TestExpiredSessionIsRebuilt(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.run(0)
	p.Pass(fetchWait)
	want(t, "positions in an idle request", len(p.requests[1].Positions), 0)
	p.run(sessionTimeout) // that request arrives too late
	want(t, "fetched after the timeout", p.source.Fetched(), false)
	p.run(maxBackoff)
	p.produce()
	want(t, "results", p.results, "[OK]")
}

func TestStalledDirectoryDoesNotPauseTheFetcher(t *testing.T) {
	p := newPair(t)
	p.report(0)
	f := p.cursor.fetcher.Load()
	f.backlogs[p.Disk].Store(maxPending * maxFetchBytes)
	for _, stalled := range []bool{false, true} {
		if stalled {
			p.Disk.Check(p.Pass(0), 0, time.Minute)
		}
		x := newExchange(f, 0)
		x.resp.Results = []peer.ReplicaResult{{ID: logtest.Name.ID, Token: p.cursor.token, Data: []byte{1}}}
		r := &x.resp.Results[0]
		f.distribute(x)
		if _, allowed := f.allowance(); allowed > 0 != stalled || (r.Data == nil) != stalled {
			t.Errorf("stalled %t: asks for %d bytes, keeps %d", stalled, allowed, len(r.Data))
		}
	}
}

func TestCompare(t *testing.T) {
	leader := logtest.New(t)
	for _, epoch := range []wire.Epoch{0, 0, 2} {
		leader.Append(epoch)
	}
	f := func(last wire.Epoch, end wire.Offset, rewritten bool, result string) {
		t.Helper()
		want(t, "code, epoch, offset", fmt.Sprint(Compare(leader.Log.View(), last, end, rewritten)), result)
	}

	f(0, 2, false, "OK 0 0")
	f(2, 3, false, "OK 0 0")
	f(0, 3, false, "TRUNCATED 0 2") // the follower has more of an old epoch
	f(1, 2, false, "TRUNCATED 0 2") // or an epoch that the leader never saw
	f(wire.NoEpoch, 1, false, "OK 0 0")
	f(wire.NoEpoch, 1, true, "OUT_OF_RANGE 0 0") // its start may stem from a lost history
	f(wire.NoEpoch, 4, false, "OUT_OF_RANGE 0 0")
}

func TestLimitFollowsBandwidth(t *testing.T) {
	var l fetchLimit
	l.received(4<<20, 4*slowFetch)
	want(t, "after a slow response", l.bytes(), 1<<20)
	l.failed(2 * slowFetch)
	l.failed(2 * slowFetch)
	want(t, "after timeouts", l.bytes(), minFetchBytes)
	l.received(1, 0)
	want(t, "after a fast response", l.bytes(), 2*minFetchBytes)
}

func TestSkippedTokensVoidResultsSentAhead(t *testing.T) {
	c := newPair(t).cursor
	last := c.newToken(maxAhead)
	for i := range 1 << 20 { // several blocks
		skip := uint64(i % 2 * maxAhead)
		next := c.newToken(skip)
		if continues := skip == 0 && next == last+1; !continues && next <= last+maxAhead {
			t.Fatalf("token %d follows %d, skipping %d", next, last, skip)
		}
		last = next
	}
}

func TestPositionOfTheNewestBrokerEpochAndToken(t *testing.T) {
	p := newPair(t)
	for i, x := range [][2]int{{1, 9}, {2, 5}, {2, 4}, {1, 10}} {
		p.source.set(&feed{
			session: &session{route: route{node: 2}, brokerEpoch: int64(x[0])},
			at:      peer.ReplicaPosition{Token: uint64(x[1]), End: wire.Offset(i)},
		}, true)
	}
	epoch, at, _ := p.source.Position(2)
	want(t, "broker epoch, end", []any{epoch, at.End}, "[2 1]")
}

func TestSessionBelongsToOneBrokerEpoch(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.run(0)
	p.cursor.client.SetBrokerEpoch(2)
	p.run(fetchWait)
	epoch, _, _ := p.source.Position(2)
	want(t, "broker epoch after a registration", epoch, 2)

	delayed := p.requests[len(p.requests)-1]
	delayed.BrokerEpoch = 1
	_, _, err := p.server.sessionFor(&delayed)
	want(t, "a request of an earlier broker epoch", err, errNoSession)
}

func TestFetchedByOneLeaderEpoch(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.run(0)
	want(t, "in its epoch", p.server.FetchedBy(logtest.Name.ID, 2, 0), true)
	want(t, "in another", p.server.FetchedBy(logtest.Name.ID, 2, 1), false)
}

// Resolve passes on the code of a miss.
func (p *pair) Resolve(m Miss, res *peer.ReplicaResult, done func()) {
	res.Code = m.Code
	done()
}

func TestUnreadableBatchesAreNotSent(t *testing.T) {
	f := func(fault func(p *pair, file string), code wire.Code) {
		t.Helper()
		p := newPair(t)
		want(t, "roll", p.Log.Roll(), nil)
		fault(p, "data/topics/t/partition-0000/00000000000000000000.log")
		p.cursor.Report(1, LaneSync, peer.ReplicaPosition{ID: logtest.Name.ID, Verify: true}, p.Runtime.Now())
		p.cursor.Send()
		p.run(0)
		want(t, "results", p.results, []wire.Code{code})
	}

	f(func(p *pair, file string) { p.FS.Fail("read:"+file, 0, syscall.EMFILE) }, wire.CodeStorageError)
	f(func(p *pair, file string) { want(t, "flip", p.FS.FlipBit(file, wire.HeaderSize+3, 1), nil) }, wire.CodeCorrupt)
}

// commit raises the leader's high watermark, and lets a long poll end.
func (p *pair) commit(highWatermark wire.Offset) {
	old := p.FetchView()
	p.highWatermark = highWatermark
	p.source.Announce(old, p.FetchView())
	p.source.Respond()
	p.run(fetchWait)
}

func TestWatermarkKeepsItsToken(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.run(0)
	p.requests = nil
	p.commit(1)
	p.run(fetchWait)
	want(t, "high watermarks, results", []any{p.commits, p.results}, "[[1] []]")
	for _, r := range p.requests {
		want(t, "positions in reply", len(r.Positions), 0)
	}
	_, at, _ := p.source.Position(2)
	want(t, "the follower's high watermark at the leader", at.HighWatermark, 1)
	p.produce()
	want(t, "results", p.results, "[OK]")
}

func TestWatermarkForAnotherPositionIsDropped(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.receiveWatermark(1)
	p.cursor.apply(&peer.ReplicaResult{Token: p.cursor.token, Code: wire.CodeTruncated}, p.Pass(0)) // overtakes it
	p.cursor.Apply(p.Pass(0))
	want(t, "high watermarks", p.commits, "[]")
}

// A position that the leader takes outside its event loop still gets what has waited for its token.
func TestTakenPositionGetsWaitingRecords(t *testing.T) {
	p := newPair(t)
	p.takes, p.complete, p.noAhead = true, true, true
	p.report(1)
	p.run(0)
	p.produce()
	p.produce()
	p.report(2)
	p.run(0)
	want(t, "results", p.results, "[OK OK]")
	p.commit(3)
	p.report(3)
	p.run(0)
	p.run(fetchWait)
	want(t, "high watermarks", p.commits, "[3]")
}

func TestRemovalFreesUnappliedResults(t *testing.T) {
	p := newPair(t)
	p.stuck = true
	p.report(0)
	p.run(0)
	f := p.cursor.fetcher.Load()
	want(t, "has a backlog", f.backlog(p.Disk) > 0, true)
	p.cursor.Stop()
	want(t, "backlog", f.backlog(p.Disk), 0)
}

// receiveWatermark gives the fetcher a high watermark for the current token. The event loop does not run.
func (p *pair) receiveWatermark(highWatermark wire.Offset) {
	f := p.cursor.fetcher.Load()
	x := newExchange(f, 0)
	x.resp.Watermarks = []peer.ReplicaWatermark{{ID: logtest.Name.ID, Token: p.cursor.token, HighWatermark: highWatermark}}
	f.distribute(x)
}

func TestHighestWatermarkOfATokenCounts(t *testing.T) {
	for _, arrivals := range [][]wire.Offset{{1, 2}, {2, 1}} {
		p := newPair(t)
		p.report(2)
		for _, highWatermark := range arrivals {
			p.receiveWatermark(highWatermark)
		}
		p.cursor.Apply(p.Pass(0))
		want(t, "high watermarks", p.commits, "[2]")
	}
}

// After a truncation, the earlier high watermark would commit other records than the leader has.
func TestWatermarkDoesNotPassToTheNextToken(t *testing.T) {
	p := newPair(t)
	p.report(5)
	p.receiveWatermark(5)
	p.cursor.apply(&peer.ReplicaResult{Token: p.cursor.token, Code: wire.CodeTruncated}, p.Pass(0))
	p.report(1)
	p.receiveWatermark(1)
	p.cursor.Apply(p.Pass(0))
	want(t, "high watermarks", p.commits, "[1]")
}

func TestWatermarkCountsAsReported(t *testing.T) {
	p := newPair(t)
	p.report(2)
	for _, highWatermark := range []wire.Offset{2, 1} {
		p.receiveWatermark(highWatermark)
		p.cursor.Apply(p.Pass(0))
		want(t, "reported high watermark", p.cursor.reported.HighWatermark, 2)
	}
}

func TestPositionThatCrossesAWatermarkDoesNotRepeatIt(t *testing.T) {
	p := newPair(t)
	p.report(1)
	p.run(0)
	at := p.cursor.reported
	p.commit(1)
	at.Flushed = 1
	p.cursor.Report(1, LaneSync, at, p.Runtime.Now())
	p.cursor.Send()
	p.idle(3 * fetchWait)
	want(t, "high watermarks", p.commits, "[1]")
}

func TestOnlyASmallAppendWaitsForItsFlushToBeReported(t *testing.T) {
	for applied, when := range map[int]urgency{maxUnreportedBytes: afterFlush, maxUnreportedBytes + 1: atOnce} {
		c := Cursor{reported: peer.ReplicaPosition{Token: 1, Sync: true}, applied: applied}
		want(t, "urgency", c.urgency(&peer.ReplicaPosition{Token: 2, End: 1, Sync: true}, LaneSync), when)
	}
}

// A commit waits for that flush, and the follower may not know.
func TestTakenPositionIsRemindedOfAnAwaitedFlush(t *testing.T) {
	p := newPair(t)
	p.takes, p.complete, p.flushAwaited = true, true, 1
	p.report(0)
	p.run(0)
	want(t, "results", p.results, "[OK]")
	p.report(1)
	p.run(0)
	want(t, "results with the reminder", p.results, "[OK OK]")
}
