package clustersim

import (
	"cmp"
	"encoding/json"
	"errors"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	scriptedGroup = "scripted"

	httpAttemptTime = 2 * time.Second // after which a connection is given up
	httpRetryTime   = 3 * time.Second // after which a request makes no further attempt
)

// httpScripts sends what brokers relay to each other for HTTP callers: competing appends with an
// expected offset, fetches, seeks and overviews. It checks that
//   - an acknowledged append is at its expected offset, once, and no append is anywhere else;
//   - an append or seek that is reported to have had no effect has none;
//   - an acknowledged seek holds, unless one with an unknown outcome overtakes it or an unclean election loses it.
//
// The HTTP handlers need goroutines, so httpRequest takes their place, and
// TestHTTPAppendsUnderFaults in package broker covers them. The receiving side is the real one.
type httpScripts struct {
	*history
	router   *client                 // only looks up leaders
	conns    map[dial]*conn          // between brokers
	expected map[batchID]wire.Offset // of every append
	seeks    []wire.Code             // by the offset that each sets; TIMEOUT if an attempt's outcome is unknown
	sought   wire.Offset             // the last acknowledged, or -1
	scripts  [2]appendScript
	read     wire.Offset
	running  int // requests, or 1 during the setup
	seeking  bool
}

// An appendScript appends wherever it last saw the partition end.
type appendScript struct {
	next     batchID
	end      wire.Offset
	producer wire.InitProducerResponse // each append takes the next epoch, as in client.ProduceAt
	busy     bool
}

func newHTTPScripts(c *cluster) workload {
	return &httpScripts{
		history: &history{c: c, retains: true, refused: map[batchID]bool{}}, router: c.newClient(),
		conns: map[dial]*conn{}, expected: map[batchID]wire.Offset{}, sought: -1, running: 1,
	}
}

func (w *httpScripts) start() {
	c := w.c
	c.createTopic("scripted", 1, c.durableSettings(), func(topic wire.TopicID) {
		w.id.Topic = topic
		w.router.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator}, func() {
			w.running--
			for i := range w.scripts {
				w.scripts[i].next.producer = uint32(i + 1)
				c.every("http", 200*time.Millisecond, func() { w.append(&w.scripts[i]) })
			}
			c.every("http", 500*time.Millisecond, w.fetch)
			c.every("http", 500*time.Millisecond, w.seek)
			c.every("http", time.Second, w.askOverview)
		})
	})
}

// An httpRequest is served by one process, whose end leaves the outcome unknown.
type httpRequest struct {
	w        *httpScripts
	entry    *node
	process  *process // nil: the broker was down
	deadline time.Duration
	doubt    bool // a failed attempt may have had an effect, or may still have
}

func (w *httpScripts) newRequest() *httpRequest {
	r := &httpRequest{w: w, entry: w.c.anyNode("http"), deadline: w.c.Now.Mono + httpRetryTime}
	if r.entry.serving() {
		r.process = r.entry.process
	}
	return r
}

// call makes one attempt over the entry broker's connection to a peer listener.
func (r *httpRequest) call(to wire.NodeID, req *wire.ManageRequest, done func(body string, err error)) {
	c, resp := r.w.c, new(wire.ManageResponse)
	r.w.running++
	ended := false
	finish := func(err error) {
		ended = true
		r.w.running--
		done(resp.Body, err)
	}
	k := r.connect(to)
	if k == nil {
		c.After(time.Millisecond, func() { finish(wire.CodeNotLeader) })
		return
	}
	k.GoBuf(req, resp, func(buf *mem.Buf, err error) {
		if buf != nil {
			buf.Release()
		}
		if errors.Is(err, wire.ErrConnLost) {
			err = wire.CodeTimeout
		} else if errors.Is(err, wire.ErrNotSent) {
			err = wire.CodeNotLeader
		}
		finish(err)
	})
	c.After(httpAttemptTime, func() {
		if !ended {
			k.Close()
		}
		if !ended { // the response went to a process that had ended
			finish(wire.CodeTimeout)
		}
	})
}

func (r *httpRequest) connect(to wire.NodeID) *conn {
	if to == wire.NoNode || r.process == nil || r.process.dead {
		return nil
	}
	d := dial{r.entry.id, to, peerPort}
	if k := r.w.conns[d]; k == nil || k.closed || k.owner != r.process {
		if r.w.conns[d] = r.w.c.net.newConn(r.process, d); !r.w.conns[d].accept() {
			r.w.conns[d] = nil
		}
	}
	return r.w.conns[d]
}

// relay sends a native request in the envelope that package wire/peer describes.
func (r *httpRequest) relay(to wire.NodeID, req, resp wire.Message, done func(error)) {
	v := req.API().MaxVersion()
	body := wire.Append16(wire.Append16(wire.AppendString(wire.AppendString(nil, ""), "192.0.2.1:1"), req.API()), v)
	r.call(to, &wire.ManageRequest{Action: "relay", Body: string(wire.AppendBytes(body, req.AppendTo(nil, v)))}, func(frame string, err error) {
		if err == nil {
			err = rpc.DecodeResponse([]byte(frame), resp, v)
		}
		if produced, ok := resp.(*wire.ProduceResponse); ok && err == nil && produced.Results[0].Code != wire.CodeOK {
			err = produced.Results[0].Code
		}
		done(err)
	})
}

// relayToLeader retries until the request's deadline.
func (r *httpRequest) relayToLeader(id wire.PartitionID, req, resp wire.Message, done func(wire.Code)) {
	w := r.w
	r.relay(w.router.leader(id), req, resp, func(err error) {
		code := wire.CodeOf(err)
		w.c.Note("relayed "+req.API().String()+": "+code.Error(), int64(r.entry.id))
		r.doubt = r.doubt || err != nil && !code.Definite()
		if !code.Retriable() || w.c.Now.Mono >= r.deadline || r.process == nil || r.process.dead {
			done(code)
			return
		}
		w.running++
		w.c.backOff(func() {
			w.running--
			r.relayToLeader(id, req, resp, done)
		})
	})
}

func (w *httpScripts) append(s *appendScript) {
	if s.busy {
		return
	}
	s.busy = true
	r := w.newRequest()
	if s.producer.Producer == 0 {
		r.relay(r.entry.id, &wire.InitProducerRequest{}, &s.producer, func(error) { s.busy = false })
		return
	}
	s.next.number++
	id, at, resp := s.next, s.end, new(wire.ProduceResponse)
	batch := w.encode(id, s.producer.Producer, 0)
	batch.SetProducer(s.producer.Producer, s.producer.Epoch, 0)
	s.producer.Epoch++
	w.expected[id] = at
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}, Conditional: true, ExpectedEnd: at}
	r.relayToLeader(w.id, req, resp, func(code wire.Code) {
		s.busy = false
		switch {
		case code == wire.CodeOK:
			w.c.Count("HTTP append")
			w.learn(fact{id, at, resp.Results[0].Epoch})
			s.end = at + wire.Offset(id.records())
			return
		case code == wire.CodeConflict: // also after a doubt, unlike in client.ProduceAt: a retry must be recognized here
			w.c.Count("HTTP append in conflict")
			w.refused[id], s.end = true, resp.Results[0].Base
		case !code.Retriable():
			w.c.Violate("%s: an HTTP append got %v", w.c.name(w.id), code)
		case r.doubt:
			w.c.Count("HTTP append with an unknown outcome")
		default:
			w.refused[id] = true
		}
		s.producer = wire.InitProducerResponse{} // a failed request closes its producer
	})
}

func (w *httpScripts) fetch() {
	at := wire.FetchPartition{Topic: w.id.Topic, Offset: w.read, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 4096}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: 1000, MinBytes: 1, MaxBytes: 4096, Plain: true, ReadCommitted: true, Partitions: []wire.FetchPartition{at}}
	resp := new(wire.FetchResponse)
	w.newRequest().relay(w.router.leader(w.id), req, resp, func(err error) {
		if err != nil || resp.Partitions[0].Code != wire.CodeOK {
			return
		}
		for _, b := range w.c.logs.splitBatches(resp.Partitions[0].Data) {
			w.learn(fact{w.identify(b), b.BaseOffset(), b.LeaderEpoch()})
		}
		w.read = resp.Partitions[0].Next
	})
}

// seek commits as a new sender each time, since each request has its own client.
func (w *httpScripts) seek() {
	if w.seeking {
		return
	}
	r, n := w.newRequest(), wire.Offset(len(w.seeks))
	w.seeking, w.seeks = true, append(w.seeks, wire.CodeTimeout)
	req := &wire.OffsetCommitRequest{
		Group: scriptedGroup, Order: wire.CommitOrder{Sender: uint64(n) + 1, Sequence: 1},
		Offsets: counter(w.id, n),
	}
	r.relayToLeader(w.c.shardOf(coord.GroupsTopic, scriptedGroup), req, new(wire.OffsetCommitResponse), func(code wire.Code) {
		if w.seeking = false; !r.doubt {
			w.seeks[n] = code
		}
		if code == wire.CodeOK {
			w.c.Count("HTTP seek")
			w.sought = n
		} else if !code.Retriable() {
			w.c.Violate("an HTTP seek got %v", code)
		}
	})
}

func (w *httpScripts) askOverview() {
	to := w.c.anyNode("http").id
	w.newRequest().call(to, manageapi.Request(manageapi.Overview, struct{}{}), func(body string, err error) {
		var overview struct{ Node wire.NodeID }
		if wire.CodeOf(err).Retriable() {
			return
		}
		if err = cmp.Or(err, json.Unmarshal([]byte(body), &overview)); err != nil || overview.Node != to {
			w.c.Violate("the overview of node %d: %v: %.100s", to, err, body)
		}
	})
}

func (w *httpScripts) unsettled() string {
	if w.running > 0 {
		return "HTTP requests are in progress"
	}
	return ""
}

func (w *httpScripts) check() {
	c := w.c
	facts := len(w.facts)
	c.settle(healTime, func() string {
		if len(w.facts) > facts {
			return ""
		}
		w.append(&w.scripts[0])
		return "no HTTP append succeeds"
	})
	c.settle(healTime, c.unsettled)
	w.history.check()
	for _, b := range c.logs.readLog(w.id) {
		if id := w.identify(b); b.BaseOffset() != w.expected[id] {
			c.Violate("%s: batch %v is at offset %d, but expected %d", c.name(w.id), id, b.BaseOffset(), w.expected[id])
		}
	}
	c.await("the scripted group's offset", w.checkOffset)
}

func (w *httpScripts) checkOffset(done func()) {
	resp := new(wire.OffsetFetchResponse)
	w.router.askShard(coord.GroupsTopic, scriptedGroup, &wire.OffsetFetchRequest{Group: scriptedGroup, Partitions: []wire.PartitionID{w.id}}, resp, func(err error) {
		if done(); err != nil {
			w.c.expect(err)
		} else if n := counterIn(w.c, resp.Offsets[0]); !w.mayHold(n) {
			w.c.Violate("the group %s is at offset %d, but its last seek was to %d", scriptedGroup, n, w.sought)
		}
	})
}

// mayHold reports whether the group may end at the offset of seek n, or without one if that is -1.
func (w *httpScripts) mayHold(n wire.Offset) bool {
	c := w.c
	unclean := c.faults.forfeited == coord.GroupsTopic && len(c.losses.elections[c.shardOf(coord.GroupsTopic, scriptedGroup)]) > 0
	return n == w.sought || n >= 0 && w.seeks[n] == wire.CodeTimeout || unclean && (n < 0 || w.seeks[n] == wire.CodeOK)
}
