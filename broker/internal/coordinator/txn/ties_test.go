package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func (r *rig) ties(since Mark) (now Mark, topics [][]uint64) {
	ties := ask(r, ok, func(done func([]Tie, error)) {
		r.c.Ties(wire.ShardOf("t", 2), since, func(m Mark, ties []Tie, err error) {
			now = m
			done(ties, err)
		}, func(error) {})
	})
	for _, tie := range ties {
		var ids []uint64
		for _, id := range tie.Topics {
			ids = append(ids, uint64(id))
		}
		topics = append(topics, ids)
	}
	return now, topics
}

func (r *rig) wantTies(since Mark, want string) Mark {
	r.t.Helper()
	now, got := r.ties(since)
	if fmt.Sprint(got) != want {
		r.t.Fatalf("got the ties %v, want %s", got, want)
	}
	return now
}

func (r *rig) transact(p Producer, commit bool, ids ...wire.PartitionID) Producer {
	r.add(p, ok, ids...)
	return r.end(p, commit, ok)
}

func TestCommitsTieTopics(t *testing.T) {
	r := newRig(t)
	p := r.transact(r.transact(r.claim(V2), true, a), false, a, b)
	first := r.wantTies(Mark{}, "[]")
	p = r.transact(p, true, a, b)
	r.Elect()
	second := r.wantTies(first, "[[2000 2001]]")
	r.Elect()
	r.transact(p, true, a, b)
	r.wantTies(r.wantTies(second, "[[2000 2001]]"), "[]")
}

func TestTieIsWrittenOnceBetweenMarks(t *testing.T) {
	records := func(commit bool) wire.Offset {
		r := newRig(t)
		p := r.claim(V2)
		for range 20 {
			p = r.transact(p, commit, a, b)
		}
		now, _ := r.ties(Mark{})
		return now.Offset
	}
	if got := records(true) - records(false); got != 1 {
		t.Errorf("commits write %d more records than aborts, want 1", got)
	}
}

func TestSchedulesTieTheirTargetsAcrossAFailover(t *testing.T) {
	f := func(target wire.TopicID, want string) {
		t.Helper()
		r := newRig(t)
		p := r.claim(V2)
		r.add(p, ok, a)
		join := peer.JoinTxnRequest{Producer: p.Wire(), Partition: wire.PartitionID{Topic: coord.DelaysTopic, Partition: 1}, Target: target}
		ask(r, ok, func(done func(peer.JoinTxnResponse, error)) { r.c.Join(join, done) })
		r.Elect()
		r.end(p, true, ok)
		r.wantTies(Mark{}, want)
	}
	f(a.Topic, "[]")
	f(b.Topic, "[[2000 2001]]")
	f(AnyTopic, "[[0]]")
}

func TestForgottenTieTiesAnyTopic(t *testing.T) {
	r := newRig(t)
	p := r.transact(r.claim(V2), true, a, b)
	later, _ := r.ties(Mark{})
	for n := range wire.TopicID(maxTies) {
		p = r.transact(p, true, a, wire.PartitionID{Topic: 3000 + n, Partition: 1})
	}
	r.Elect()
	if _, ties := r.ties(Mark{}); ties[0][0] != uint64(AnyTopic) {
		t.Errorf("got %v, want a tie of any topic", ties[0])
	}
	if _, ties := r.ties(later); len(ties) != maxTies {
		t.Errorf("got %d ties after the forgotten one, want %d", len(ties), maxTies)
	}
}

func TestFrozenTie(t *testing.T) {
	var table tieTable
	const value = "\a\x00\x00\x00\x00\x00\x00\x00\x02\xd0\a\x00\x00\x00\x00\x00\x00\xd1\a\x00\x00\x00\x00\x00\x00"
	err := table.replay(9, shard.Record{Key: []byte{0, 5}, Value: []byte(value)})
	want := []Tie{{[]wire.TopicID{AnyTopic}, 0, 6}, {[]wire.TopicID{2000, 2001}, 0, 9}}
	if got := table.since(0, 0); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestHoldWaitsOnlyForTheMarkersOfItsTopics(t *testing.T) {
	r := newRig(t)
	r.down = 1
	r.transact(r.claim(V2), true, a, wire.PartitionID{Topic: b.Topic, Partition: int32(wire.NoNode)})
	got := unanswered
	r.c.HoldFor(func(id wire.TopicID) bool { return id == a.Topic }, wire.ShardOf("t", 2), wire.UUID{1}, time.Minute, func(err error) { got = wire.CodeOf(err) })
	r.Advance(time.Second)
	before := got
	r.down = 9
	r.Advance(time.Second)
	if before != unanswered || got != ok {
		t.Errorf("got %v before the marker and %v after it, want only the latter", before, got)
	}
}

// An unclean election or skipped damage may take ties, so a standby must not compare marks across them.
func TestMarksDifferAcrossALoss(t *testing.T) {
	r := newRig(t)
	before, _ := r.ties(Mark{})
	r.loss++
	r.Elect()
	if after, _ := r.ties(before); after.LossEpoch == before.LossEpoch {
		t.Errorf("got the marks %v and %v, want different loss epochs", before, after)
	}
}
