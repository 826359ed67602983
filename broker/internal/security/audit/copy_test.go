package audit

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func TestTargetsAreSpreadOverRacksAndBrokers(t *testing.T) {
	var all []*coord.Broker
	for n := range 99 {
		all = append(all, &coord.Broker{Registration: coord.Registration{Node: wire.NodeID(n), Rack: fmt.Sprint(n / 33)}, Epoch: 1, Fenced: n == 7})
	}
	image := nodetest.New(t).Coord.Image()
	load := make([]int, len(all))
	for _, b := range all {
		racks := map[string]bool{b.Rack: true}
		for _, node := range spread(all, b.Node, b.Rack, func(b *coord.Broker) reluctance { return reluctanceOf(image, b) })[:wantedCopies] {
			racks[all[node].Rack] = true
			load[node]++
		}
		if len(racks) != 3 {
			t.Errorf("the events of node %d are in the racks %v", b.Node, racks)
		}
	}
	if load[7] > 0 || slices.Max(load) > 4*wantedCopies {
		t.Errorf("copies by node: %v", load)
	}
}

func TestDrainedOrDemotedBrokerIsTheLastTarget(t *testing.T) {
	f := func(cmd func(*coord.Broker) coord.Command) {
		for _, node := range []wire.NodeID{2, 3} {
			h := nodetest.New(t)
			for _, n := range []wire.NodeID{2, 3} {
				register(h, n, "")
				h.Must(h.Submit(coord.UnfenceBroker{Node: n, Epoch: h.Coord.Image().Broker(n).Epoch}))
			}
			h.Must(h.Submit(cmd(h.Coord.Image().Broker(node))))
			var s copySender
			s.choose(h.Coord.Image(), 1)
			used, _ := s.inUse()
			if len(used) != 1 || used[0].node == node || s.timeout(used[0]) != copyTimeout {
				t.Fatalf("node %d: %d targets are used, the first is %+v", node, len(used), used[0])
			}
			used[0].fail(errSlowCopy, 0)
			if used, _ = s.inUse(); len(used) != 2 {
				t.Errorf("node %d is no substitute", node)
			}
		}
	}
	f(func(b *coord.Broker) coord.Command { return coord.DrainBroker{Node: b.Node} })
	f(func(b *coord.Broker) coord.Command {
		return coord.DemoteBroker{Node: b.Node, Epoch: b.Epoch, Demotion: coord.Demotion{Slow: true}}
	})
}

func TestRoundWaitsForTheTargetsInSync(t *testing.T) {
	// f gives each target a response time, and checks how long two rounds in a row take.
	f := func(size int, delays []time.Duration, want ...time.Duration) {
		t.Helper()
		log := newEventLog(nil, "log", batchID{})
		s := copySender{open: []*eventLog{log, nil}}
		for n := range delays {
			s.targets = append(s.targets, &copyTarget{node: wire.NodeID(n), sizes: map[*eventLog]int64{}})
		}
		var inFlight []copyCall
		var now time.Duration
		for _, want := range want {
			log.add(make([]byte, size))
			s.round++
			s.pending = append(s.pending, copyRound{number: s.round})
			began := now
			for {
				calls, ended, next := s.step(now)
				inFlight = append(inFlight, calls...)
				if len(ended) > 0 {
					break
				}
				if next <= now {
					t.Fatalf("%v: a round waits at %v with the timer at %v", delays, now, next)
				}
				for _, call := range inFlight {
					next = min(next, call.to.sentAt+delays[call.to.node])
				}
				now = next
				inFlight = slices.DeleteFunc(inFlight, func(call copyCall) bool {
					due := now >= call.to.sentAt+delays[call.to.node]
					if due {
						s.answered(call, &peer.CopyAuditResponse{Sizes: []int64{call.parts[0].Offset + int64(len(call.parts[0].Data))}}, nil, now)
					}
					return due
				})
			}
			if now-began != want {
				t.Errorf("%v: round %d took %v, want %v", delays, s.round, now-began, want)
			}
		}
	}
	const ms, never = time.Millisecond, time.Hour
	f(1, nil, 0, 0)
	f(1, []time.Duration{ms, 3 * ms, never}, 3*ms, 3*ms)
	f(2*maxCopyRequestBytes, []time.Duration{ms, ms}, 3*ms, 3*ms)
	f(1, []time.Duration{never, ms}, copyTimeout, ms)
	f(1, []time.Duration{never, ms, 2 * ms}, copyTimeout+2*ms, 2*ms)
	f(1, []time.Duration{never, 600 * ms}, 600*ms, 600*ms)
	f(1, []time.Duration{never, never, never, never}, copyTimeout+lastCopyTimeout, 0)
}

func TestSpareForgetsItsFailure(t *testing.T) {
	s := copySender{targets: []*copyTarget{{}, {}, {err: errSlowCopy, behind: true}}}
	s.step(0)
	s.targets[0].fail(errSlowCopy, time.Hour)
	s.step(time.Hour)
	if _, inSync := s.inUse(); inSync != wantedCopies {
		t.Fatalf("%d targets are in sync", inSync)
	}
}

// manyRanges returns the log of a batch in which the first tally gains lines after the second has begun.
func manyRanges() *eventLog {
	b := batch{log: newEventLog(nil, "log", batchID{})}
	first, second := b.begin(wire.AuditRecord{Resource: "first"}), b.begin(wire.AuditRecord{Resource: "second"})
	b.add(second, event{count: 1})
	for n := range wire.Offset(2 * rangesPerRecord) {
		b.add(first, event{count: 1, ranges: []dataplane.OffsetRange{offsets(0, 2*n, 2*n)}})
	}
	return b.log
}

func sameLine(a, b line) bool { return a.number == b.number && string(a.text) == string(b.text) }

func TestShorterCopyNumbersItsLinesAlike(t *testing.T) {
	log := manyRanges()
	whole, _ := decodeFile(log.seed, log.frames)
	short, _ := decodeFile(log.seed, log.frames[:len(log.frames)/4])
	if len(whole) != 3 || len(short) != 2 || !sameLine(whole[2], short[1]) {
		t.Fatalf("%d and %d lines, whose last ones differ", len(whole), len(short))
	}
}

func TestCopySuppliesDamagedLines(t *testing.T) {
	log := manyRanges()
	want, _ := decodeFile(log.seed, log.frames)
	file := encodeLines(log.seed, want)
	for end, body := range frames(log.seed, file) {
		if _, intact := decodeFile(log.seed, file[:end]); intact != (body[0] == kindStop) {
			t.Errorf("%d of %d bytes: intact is %t", end, len(file), intact)
		}
		if got, _ := decodeFile(log.seed, slices.Concat(file[:end], log.frames)); !slices.EqualFunc(got, want, sameLine) {
			t.Errorf("%d bytes and the copy give %d lines that differ from the batch's", end, len(got))
		}
	}
}

func TestStoreTakesOnlyPartsThatContinueACopy(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	f := func(stream string, offset int64, code wire.Code, want int64) {
		t.Helper()
		req := &peer.CopyAuditRequest{Origin: 2, Parts: []peer.AuditPart{{Stream: stream, Offset: offset, Data: []byte("abc")}}}
		h.Want(code, h.Wait(func(done func(error)) {
			trail.StoreCopies(req, func(resp wire.Message, err error) {
				if err == nil && resp.(*peer.CopyAuditResponse).Sizes[0] != want {
					t.Errorf("at offset %d: got %+v, want the size %d", offset, resp, want)
				}
				done(err)
			})
		}))
	}
	f("s", 0, wire.CodeOK, 3)
	f("s", 4, wire.CodeOK, 3)
	f("s", 3, wire.CodeOK, 6)
	f("s", 0, wire.CodeOK, 6)
	f("s", -1, wire.CodeInvalidRequest, 0)
	f("../audit-s", 0, wire.CodeInvalidRequest, 0)
	h.Restart(h.FS.Clone())
	trail = newTrail(h)
	f("s", 6, wire.CodeOK, 0)
	trail.copies.reserve(copyID{origin: 3}, maxCopyBytes)
	f("s", 0, wire.CodeOK, 3)
	trail.copies.reserve(copyID{origin: 2}, maxCopyBytes)
	f("s", 0, wire.CodeBusy, 0)
}

func TestCopiesOfARemovedBrokerShareOneWait(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Barrier = h.Node.Barrier
	store := func(number int64) {
		id := batchID{"s", number}
		b := batch{log: newEventLog(nil, trail.fileOf(id), id)}
		b.add(b.begin(wire.AuditRecord{Action: login}), event{count: 1})
		_, err := trail.storeCopy(copyID{2, id}, 0, b.log.frames)
		h.Must(err)
	}
	for number := range int64(3) {
		store(number)
	}
	h.Advance(removalWait / 2)
	store(3) // the broker still runs, and may add to this one
	for _, want := range []int{3, 4} {
		h.Advance(removalWait / 2)
		if got := len(stored(h, trail)); got != want {
			t.Fatalf("%d batches are committed, want %d", got, want)
		}
	}
}

// peerFunc answers each FindAuditRequest at once.
type peerFunc func(to wire.NodeID, req *peer.FindAuditRequest, resp *peer.FindAuditResponse) error

func (f peerFunc) Call(to wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	done(f(to, req.(*peer.FindAuditRequest), resp.(*peer.FindAuditResponse)))
}

func TestRepairWithTheLongestCopyAway(t *testing.T) {
	id := batchID{"s", 0}
	b := batch{log: newEventLog(nil, new(Trail).fileOf(id), id)}
	y := b.begin(wire.AuditRecord{Action: login})
	for range 100 {
		b.add(y, event{count: 1})
	}
	whole, lines := b.log.frames, encodeLines(b.log.seed, b.lines(false))
	var pool string // of the broker without a copy
	f := func(file []byte, away time.Duration, want []byte) {
		t.Helper()
		h := nodetest.New(t)
		register(h, 2, pool)
		register(h, 3, "")
		trail, back := newTrail(h), h.Now().Mono+away
		trail.Barrier = h.Node.Barrier
		trail.Peers = peerFunc(func(to wire.NodeID, req *peer.FindAuditRequest, resp *peer.FindAuditResponse) error {
			if to == 3 && h.Now().Mono < back {
				return wire.CodeTimeout
			}
			if to == 3 && req.Size >= 0 {
				resp.Rest = whole[req.Size:]
			}
			return nil
		})
		s := &sealed{id: id}
		for s.repaired == nil && h.Now().Mono < back+time.Minute {
			trail.repair(s, file)
			h.Advance(flushInterval)
		}
		if s.repaired == nil || !slices.Equal(*s.repaired, want) {
			t.Errorf("a file of %d bytes, with the copy away for %v, did not become that of %d", len(file), away, len(want))
		}
	}
	f(whole[:len(whole)/2], repairWait/2, whole)
	f(nil, maxRepairWait/2, whole)
	f(nil, 2*maxRepairWait, nil)
	f(lines, 0, lines)
	pool = wire.WitnessPool
	f(whole[:len(whole)/2], maxRepairWait/2, whole)
}
