package clustersim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// A letterMove is one transaction of a redrive or a discard. It has committed if the progress
// in the dead-letter topic has reached next, also in a copy of the cluster.
type letterMove struct {
	next     wire.Offset
	commitAt time.Duration // when that was requested, or never
	letters  []letter      // that leave
	redrives []redrive     // none for a discard
}

// A letterRun redrives or discards letters of a strict group with the requests of client.Redrive.
// It ends at the first error, and the next run finds out what it has done.
type letterRun struct {
	w       *shares
	g       *shareGroup
	matches func(letter) bool // nil: it only reads the progress
	discard bool

	name     string // of the topic, the transactions and the group with the progress
	id       wire.PartitionID
	producer wire.TxnProducer
	records  []wire.Record // that it has yet to move
	end      wire.Offset
}

// operate starts a run, unless one is under way.
func (w *shares) operate(g *shareGroup, matches func(letter) bool) {
	if g.operating {
		return
	}
	r := &letterRun{w: w, g: g, matches: matches, discard: w.c.OneIn("share operator", 3), name: wire.DeadLetterTopic(g.name)}
	t := w.c.image.Topic(r.name)
	if t == nil {
		g.noteProgress(0)
		return
	}
	r.id.Topic, g.operating = t.ID, true
	req := &wire.InitTxnRequest{Instance: w.c.newID(), TimeoutMillis: 1500, Producer: wire.TxnProducer{TxnID: r.name, ID: wire.NoProducer}}
	resp := new(wire.InitTxnResponse)
	r.ask(coord.TransactionsTopic, req, resp, func() {
		r.producer = resp.Producer
		r.readProgress()
	})
}

// noteProgress forgets the moves that have not committed. None may be open.
func (g *shareGroup) noteProgress(progress wire.Offset) {
	g.moves = slices.DeleteFunc(g.moves, func(m *letterMove) bool { return m.next > progress })
	g.progress, g.progressKnown = progress, true
}

func (r *letterRun) stop() { r.w.c.backOff(func() { r.g.operating = false }) }

// interrupted may end the run as a crash would.
func (r *letterRun) interrupted() bool {
	c := r.w.c
	if c.healed || !c.OneIn("share operator", 12) {
		return false
	}
	c.Count("redrive interrupted")
	r.stop()
	return true
}

func (r *letterRun) ask(shards wire.TopicID, req, resp wire.Message, next func()) {
	r.w.client.askShard(shards, r.name, req, resp, func(err error) {
		if err != nil {
			r.w.c.Note("a redrive fails: " + err.Error())
			r.stop()
			return
		}
		next()
	})
}

func (r *letterRun) readProgress() {
	req, resp := &wire.OffsetFetchRequest{Group: r.name, Partitions: []wire.PartitionID{r.id}, Stable: true}, new(wire.OffsetFetchResponse)
	r.ask(coord.GroupsTopic, req, resp, func() {
		if resp.Offsets[0].Code != wire.CodeOK {
			r.stop()
			return
		}
		r.g.noteProgress(max(resp.Offsets[0].Offset, 0))
		r.end = r.g.progress
		r.readLetters()
	})
}

func (r *letterRun) readLetters() {
	at := wire.FetchPartition{Topic: r.id.Topic, Offset: r.end, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: at.MaxBytes, ReadCommitted: true, Partitions: []wire.FetchPartition{at}}
	resp := new(wire.FetchResponse)
	selected := func(record wire.Record) bool { return r.matches(r.w.openLetter(record)) }
	r.w.client.callLeader(r.id, req, resp, func(err error) {
		switch {
		case err != nil || r.matches == nil:
			r.stop()
		case resp.Partitions[0].Code == wire.CodeOutOfRange && resp.Partitions[0].LogStart > r.end:
			r.end = resp.Partitions[0].LogStart
			r.readLetters()
		case len(resp.Partitions[0].Data) > 0:
			p := resp.Partitions[0]
			r.records, r.end = r.w.c.logs.appendCommitted(r.records, p.Data, p.Aborted, r.end), p.Next
			r.readLetters()
		case slices.ContainsFunc(r.records, selected):
			r.move()
		default:
			r.stop()
		}
	})
}

// move runs the next transaction. The letters that stay are written again.
func (r *letterRun) move() {
	w, n := r.w, 1+r.w.c.Rand("share operator").IntN(len(r.records))
	m, batch := &letterMove{next: r.end, commitAt: never}, r.records[:n]
	r.records = r.records[n:]
	if len(r.records) > 0 {
		m.next = r.records[0].Offset
	}
	var staying []wire.Record
	retries := map[int32][]wire.Record{}
	for _, record := range batch {
		l := w.openLetter(record)
		if !r.matches(l) {
			staying = append(staying, record)
			continue
		}
		m.letters = append(m.letters, l)
		if !r.discard {
			j, sealed := w.copyForRedrive(l.job)
			w.sent[j.value].uncommitted = true
			m.redrives = append(m.redrives, redrive{job: j, position: wire.Offset(len(retries[j.partition]))})
			retries[j.partition] = append(retries[j.partition], sealed)
		}
	}
	r.g.moves, r.g.progressKnown = append(r.g.moves, m), false
	r.write(m, staying, retries)
}

func (r *letterRun) write(m *letterMove, staying []wire.Record, retries map[int32][]wire.Record) {
	w, t := r.w, r.w.c.image.Topic(wire.RetryTopic(r.g.name, shareTopic))
	written := afterAll(1+len(retries), func(ok bool) {
		if !ok {
			r.stop()
		} else if !r.interrupted() {
			r.commit(m)
		}
	})
	for _, n := range slices.Sorted(maps.Keys(retries)) {
		if t == nil {
			written(false)
			continue
		}
		w.produce(wire.PartitionID{Topic: t.ID, Partition: n}, r.producer, 0, retries[n], func(base wire.Offset, ok bool) {
			for i := range m.redrives {
				if m.redrives[i].partition == n {
					m.redrives[i].position += base
				}
			}
			written(ok)
		})
	}
	if len(staying) == 0 {
		written(true)
		return
	}
	w.produce(r.id, r.producer, 0, staying, func(_ wire.Offset, ok bool) { written(ok) })
}

func (r *letterRun) commit(m *letterMove) {
	c, progress := r.w.c, []wire.GroupOffset{{ID: r.id, Offset: m.next, Epoch: wire.NoEpoch}}
	req := &wire.TxnOffsetCommitRequest{Producer: r.producer, Member: wire.GroupMember{Group: r.name}, Offsets: progress}
	r.ask(coord.GroupsTopic, req, new(wire.TxnOffsetCommitResponse), func() {
		if r.interrupted() {
			return
		}
		m.commitAt = c.Now.Mono
		for _, j := range m.redrives {
			r.w.sent[j.value].uncommitted = false
		}
		c.Note(fmt.Sprint("the operator moves ", m.letters, " to ", m.redrives), int64(m.next))
		resp := new(wire.EndTxnResponse)
		r.ask(coord.TransactionsTopic, &wire.EndTxnRequest{Producer: r.producer, Commit: true}, resp, func() {
			r.producer = resp.Next
			switch {
			case r.interrupted():
			case len(r.records) > 0:
				r.move()
			default:
				trim := &wire.TrimRequest{Topic: r.id.Topic, Before: m.next}
				r.w.client.callLeader(r.id, trim, new(wire.TrimResponse), func(error) { r.stop() })
			}
		})
	})
}

func (w *shares) openLetter(r wire.Record) letter {
	e, ok := handlertopic.Open(r)
	if !ok || e.Topic != shareTopic {
		w.c.Violate("offset %d of a dead-letter topic is no letter of %s: %q", r.Offset, shareTopic, r.Value)
	}
	return letter{job{e.Partition, e.Offset, string(e.Key), string(e.Value)}, int16(e.Attempts), e.Reason}
}
