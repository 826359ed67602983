package queue

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A rig is a queue on a log in memory, whose reads return two batches.
type rig struct {
	*testing.T
	q       *Queue
	rules   Rules
	now     mem.Now
	log     []wire.Batch
	keys    []string // by offset; "": null
	reads   int
	eras    []state.Fence
	written wire.Offset // the end of the dead-letter topic
}

func newRig(t *testing.T, change func(*Rules)) *rig {
	r := &rig{T: t, rules: Rules{Lock: 30 * time.Second, MaxDeliveries: 3, MaxRecords: 100, DeadLetters: true}}
	change(&r.rules)
	r.now.Wall = 1_800_000_000_000
	r.q = Restore(state.At(0), r.rules, r.now)
	return r
}

func byKey(r *Rules)  { r.ByKey = true }
func anyOrder(*Rules) {}

// buildBatch gives each record the header t, with its offset modulo 3.
func buildBatch(base wire.Offset, codec wire.Codec, keys []string) wire.Batch {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic, Codec: codec})
	for i, key := range keys {
		var k []byte
		if key != "" {
			k = []byte(key)
		}
		builder.Add(1, k, bytes.Repeat([]byte("v"), 20), []wire.Header{{Key: []byte("t"), Value: fmt.Append(nil, (int(base)+i)%3)}})
	}
	buf, _ := builder.Build()
	b := wire.Batch(buf.B)
	b.Stamp(base, 0, 1, false)
	return b
}

func (r *rig) append(keys ...string) {
	for chunk := range slices.Chunk(keys, 16) {
		r.log = append(r.log, buildBatch(wire.Offset(len(r.keys)), []wire.Codec{wire.None, wire.Zstd}[len(r.log)%2], chunk))
		r.keys = append(r.keys, chunk...)
	}
}

func (r *rig) pass(d time.Duration) {
	r.now.Mono += d
	r.now.Wall += d.Milliseconds()
	r.q.Expire(r.now.Mono)
}

func (r *rig) read() bool {
	_, from, ok := r.q.NextRead(r.q.Next() == wire.Offset(len(r.keys)), r.now.Mono)
	if ok {
		i := slices.IndexFunc(r.log, func(b wire.Batch) bool { return b.NextOffset() > from })
		batches, err := Decode(from, slices.Concat(r.log[i:min(i+2, len(r.log))]...), nil, false)
		if err = cmp.Or(err, Filter(batches, r.rules.Filter)); err != nil {
			r.Fatal(err)
		}
		for _, b := range batches {
			b.Era = state.EraAt(r.eras, b.First)
		}
		r.q.Add(batches, r.now.Mono)
		r.reads++
	}
	return ok
}

func member(n uint64) state.Holder { return state.Holder{Member: n, Session: 1} }

// take reads until there is something to hand out, or nothing left to read.
func (r *rig) take(h state.Holder, records int) []Pick {
	for {
		picks := r.q.Take(&Taker{Holder: h, Records: records, Bytes: 1 << 20}, r.now.Mono)
		if len(picks) > 0 || !r.read() {
			r.q.Start(h, picks, r.now.Mono)
			return picks
		}
	}
}

// expect takes records, and compares them as "offset" or "offset:delivery".
func (r *rig) expect(h state.Holder, records int, want string) {
	r.Helper()
	var got []string
	for _, p := range r.take(h, records) {
		if got = append(got, fmt.Sprint(p.Label())); p.Deliveries > 1 {
			got[len(got)-1] += fmt.Sprint(":", p.Deliveries)
		}
	}
	if fmt.Sprint(got) != "["+want+"]" {
		r.Fatalf("took %v, want [%s]", got, want)
	}
}

func (r *rig) tryAck(h state.Holder, ackType int8, first, last wire.Offset) error {
	acks := []Ack{{First: first, Last: last, Types: []int8{ackType}}}
	err := r.q.Check(h, acks)
	if err == nil {
		r.q.Apply(acks, r.now.Mono)
	}
	return err
}

func (r *rig) ack(h state.Holder, ackType int8, first, last wire.Offset) {
	r.Helper()
	if err := r.tryAck(h, ackType, first, last); err != nil {
		r.Fatalf("offsets %d to %d: %v", first, last, err)
	}
}

func (r *rig) failOver() {
	r.q = Restore(r.stored(), r.rules, r.now)
}

func (r *rig) stored() state.State {
	start, head, table := r.q.Encode(r.now)
	return state.Decode(start, head+table)
}

func (r *rig) letters() []Letter {
	for {
		if letters := r.q.Letters(1 << 20); len(letters) > 0 || !r.read() {
			return letters
		}
	}
}

func TestOnlyTheHolderAcknowledges(t *testing.T) {
	r := newRig(t, anyOrder)
	r.append("a", "a", "a", "a")
	r.expect(member(1), 2, "0 1")
	r.expect(member(2), 1, "2")
	f := func(h state.Holder, first, last wire.Offset, want error) {
		t.Helper()
		if got := r.tryAck(h, Accept, first, last); got != want {
			t.Fatalf("offsets %d to %d: got %v, want %v", first, last, got, want)
		}
	}

	f(member(1), 0, 2, ErrNotHeld)
	f(member(1), 0, 1<<62, ErrNotHeld)
	f(member(1), 3, 3, ErrNotHeld)
	f(state.Holder{Member: 1, Session: 2}, 0, 0, ErrNotHeld)
	f(member(1), 0, 1, nil)
	f(member(1), 0, 1, ErrNotHeld)
	r.pass(29 * time.Second)
	r.ack(member(2), Renew, 2, 2)
	r.pass(29 * time.Second)
	r.expect(member(1), 9, "3")
	r.pass(time.Second)
	f(member(2), 2, 2, ErrNotHeld)
	r.expect(member(1), 9, "2:2")
}

func TestLocksSurviveAFailover(t *testing.T) {
	r := newRig(t, byKey)
	r.append("a", "b", "a", "b", "", "")
	r.expect(member(1), 1, "0")
	r.expect(member(2), 1, "1")
	r.failOver()
	r.expect(member(3), 9, "4 5")
	later := state.Holder{Member: 1, Session: 2}
	r.q.Return(later, r.take(later, 9), r.now.Mono) // the response was not sent
	r.expect(member(3), 9, "")
	r.expect(later, 9, "0:2")
	r.ack(later, Accept, 0, 0)
	r.expect(member(3), 9, "2")
	r.ack(member(3), Accept, 2, 2)
	r.ack(member(3), Accept, 4, 5)
	r.pass(30 * time.Second)
	r.expect(member(3), 9, "1:2")
}

// The old leader may have stored the lock and never sent the record.
func TestLastDeliveryIsRepeatedOnceAfterAFailover(t *testing.T) {
	r := newRig(t, func(r *Rules) { r.MaxDeliveries = 1 })
	r.append("a")
	r.expect(member(1), 9, "0")
	r.failOver()
	r.expect(member(2), 9, "")
	r.expect(state.Holder{Member: 1, Session: 2}, 9, "0")
	r.expect(state.Holder{Member: 1, Session: 3}, 9, "")
}

func TestResumedDeliveriesDoNotShrink(t *testing.T) {
	r := newRig(t, func(r *Rules) { r.MaxDeliveries = 2 })
	r.append("", "", "", "")
	r.expect(member(1), 9, "0 1 2 3")
	r.failOver()
	later := state.Holder{Member: 1, Session: 2}
	r.expect(later, 9, "0:2")
	f := func(resumes bool, want int) {
		t.Helper()
		picks := r.q.Take(&Taker{Holder: later, Records: 9, Bytes: 1 << 20, Reclaim: true, Resumes: resumes}, r.now.Mono)
		if len(picks) != want {
			t.Fatalf("took %d records, want %d", len(picks), want)
		}
	}

	f(false, 1) // Kafka's clients process them anew, also while they leave the partition
	f(true, 2)
}

// A session outlasts its broker's leadership, so a lock may return to it by way of another broker.
func TestLockReturnsToASessionWithItsLeader(t *testing.T) {
	r := newRig(t, func(r *Rules) { r.MaxDeliveries = 2 })
	r.append("a")
	r.expect(member(1), 9, "0")
	r.failOver()
	r.expect(member(1), 9, "")
	r.expect(state.Holder{Member: 1, Session: 2}, 9, "0:2")
	r.failOver()
	r.expect(member(2), 9, "")
	r.expect(member(1), 9, "0:2")
	r.expect(member(1), 9, "")
}

func TestShorterSettingCutsNoLockShort(t *testing.T) {
	r := newRig(t, func(r *Rules) { r.Lock = time.Hour })
	r.append("a")
	r.expect(member(1), 9, "0")
	r.rules.Lock = time.Second
	for range 2 {
		r.failOver()
		r.pass(20 * time.Minute)
		r.expect(member(2), 9, "")
	}
	r.pass(21 * time.Minute)
	r.expect(member(2), 9, "0:2")
}

func TestKeysAreNotRuledOutBeforeTheyAreRead(t *testing.T) {
	r := newRig(t, byKey)
	r.append("a")
	r.expect(member(1), 9, "0")
	r.ack(member(1), Release, 0, 0)
	r.failOver()
	a, b := Hash([]byte("a")), Hash([]byte("b"))
	before := r.q.MayHaveKey(a)
	r.expect(member(1), 9, "0:2")
	if !before || !r.q.MayHaveKey(a) || r.q.MayHaveKey(b) {
		t.Fatalf("key a: %t, then %t; key b: %t", before, r.q.MayHaveKey(a), r.q.MayHaveKey(b))
	}
}

func TestKeysThatWaitForAnotherQueueAreParked(t *testing.T) {
	r := newRig(t, byKey)
	for i := range 300 {
		r.append(fmt.Sprint(i % 20))
	}
	r.append("free")
	taker := Taker{Holder: member(1), Records: 1, Bytes: 1 << 20, Refuses: func(p Pick) bool { return p.Label() < 300 }}
	for range 1000 {
		if len(r.q.Take(&taker, r.now.Mono)) > 0 {
			return
		}
		r.read()
		r.pass(parkPause)
	}
	t.Fatalf("the scan stands at offset %d", r.q.Next())
}

func TestKeysWhoseLocksAreRenewedAreParked(t *testing.T) {
	r := newRig(t, byKey)
	for i := range 300 {
		r.append(fmt.Sprint(i % 10))
	}
	r.append("free")
	r.expect(member(1), 99, "0 1")
	for len(r.take(member(1), 99)) > 0 {
	}
	r.pass(stuckAfter / 2)
	r.ack(member(1), Renew, 0, 9)
	r.expect(member(2), 1, "300")
}

func TestBackoffAcrossClocks(t *testing.T) {
	f := func(skew, downtime time.Duration) {
		t.Helper()
		r := newRig(t, func(r *Rules) { r.Backoff = []time.Duration{time.Minute} })
		r.append("a")
		r.expect(member(1), 1, "0")
		r.ack(member(1), Release, 0, 0)
		stored := r.q.Snapshot(r.now)
		r.pass(downtime)
		r.now.Wall += skew.Milliseconds()
		r.q = Restore(stored, r.rules, r.now)
		r.pass(time.Minute - downtime - time.Millisecond)
		r.expect(member(1), 1, "")
		r.pass(2*maxTimeSkew + 2*time.Millisecond)
		r.expect(member(1), 1, "0:2")
	}

	f(time.Second/2, 0) // the successor's clock is ahead
	f(maxTimeSkew, 30*time.Second)
	f(-maxTimeSkew, 30*time.Second)
}

func TestBackoffAndDeadLetters(t *testing.T) {
	r := newRig(t, func(r *Rules) { r.ByKey, r.Backoff = true, []time.Duration{time.Second, time.Minute} })
	r.append("a", "a", "a")
	for n, wait := range r.rules.Backoff {
		r.expect(member(1), 9, []string{"0", "0:2"}[n])
		r.ack(member(1), Release, 0, 0)
		r.pass(wait / 2)
		r.failOver()
		r.pass(wait/2 - time.Millisecond)
		r.expect(member(1), 9, "")
		r.pass(2 * time.Millisecond)
	}
	r.expect(member(1), 9, "0:3")
	r.ack(member(1), Release, 0, 0)
	r.expect(member(1), 9, "1")
	r.ack(member(1), Reject, 1, 1)
	r.failOver()
	letters := r.letters()
	if len(letters) != 2 || letters[0].Kind != state.ReleasedLast || letters[0].Deliveries != 3 || letters[1].Kind != state.Rejected {
		t.Fatalf("got %+v, want an exhausted record and a rejected one", letters)
	}
	r.q.Moved(letters)
	if s := r.q.Snapshot(r.now); s.Start() != 2 {
		t.Fatalf("the state starts at %d, want 2", s.Start())
	}
}

func TestLastDeliveryAfterACrashGoesAlone(t *testing.T) {
	r := newRig(t, anyOrder)
	r.append("", "", "")
	r.expect(member(1), 2, "0 1")
	r.pass(time.Minute)
	r.expect(member(1), 2, "0:2 1:2")
	r.pass(time.Minute)
	r.expect(member(1), 9, "0:3")
	r.failOver()
	r.expect(member(2), 9, "1:3")
	r.expect(member(3), 9, "2")
}

func TestStuckKeysHoldUpNoOther(t *testing.T) {
	f := func(stuckKeys int) {
		t.Helper()
		r := newRig(t, func(r *Rules) { r.ByKey, r.Lock = true, time.Hour })
		const n = 4000
		var keys []string
		for i := range n / 2 {
			keys = append(keys, fmt.Sprint("stuck", i%stuckKeys), fmt.Sprint(i))
		}
		r.append(keys...)
		var held []Pick
		finished := 0
		for range 2 * n {
			for _, p := range r.take(member(1), 50) {
				if p.Label()%2 == 0 {
					held = append(held, p)
				} else {
					r.ack(member(1), Accept, p.Label(), p.Label())
					finished++
				}
			}
			r.pass(10 * time.Millisecond)
		}
		s := r.q.Snapshot(r.now)
		if finished != n/2 || len(held) != stuckKeys || s.Undelivered() != n/2 {
			t.Fatalf("%d others finished, %d held and %d unfinished; want %d, %d and %d", finished, len(held), s.Undelivered(), n/2, stuckKeys, n/2)
		}
		r.failOver()
		last := map[string]wire.Offset{}
		for ; len(held) > 0; held = r.take(member(1), 50) {
			for _, p := range held {
				if before, ok := last[keys[p.Label()]]; ok && p.Label() != before+wire.Offset(2*stuckKeys) {
					t.Fatalf("offset %d follows %d in its key", p.Label(), before)
				}
				last[keys[p.Label()]] = p.Label()
				r.ack(member(1), Accept, p.Label(), p.Label())
				finished++
			}
		}
		if s = r.q.Snapshot(r.now); finished != n || s.Start() != n {
			t.Fatalf("%d finished and the state starts at %d, want %d", finished, s.Start(), n)
		}
	}

	f(1)
	f(20)
}

func TestRecordsThatLeftTheLog(t *testing.T) {
	r := newRig(t, byKey)
	r.append("a", "a", "b", "b", "c")
	r.expect(member(1), 2, "0 2")
	r.q.DropBelow(3)
	r.expect(member(2), 9, "4") // 3 still waits for the holder of 2
	r.ack(member(1), Release, 0, 0)
	r.ack(member(1), Accept, 2, 2)
	r.expect(member(2), 9, "3")
	if got := r.q.Counts.Skipped; got != 2 {
		t.Fatalf("%d records were skipped, want 2", got)
	}
}

// A model knows the fate of every record.
type model struct {
	*rig
	rand      *rand.Rand
	finished  map[wire.Offset]bool
	dead      map[wire.Offset]bool // until its letter is moved
	holder    map[wire.Offset]state.Holder
	lockEnd   map[wire.Offset]time.Duration
	delivered map[wire.Offset]int16
	sessions  [4]uint64
	letterAt  map[string]wire.Offset // of the keys that wait in strict order
}

func (m *model) session(n int) state.Holder {
	return state.Holder{Member: uint64(n), Session: m.sessions[n] + 1}
}

func (m *model) limit() int16 { return cmp.Or(m.rules.MaxDeliveries, math.MaxInt16) }

// discard removes the letters below an offset.
func (m *model) discard(progress wire.Offset) int {
	before := len(m.letterAt)
	maps.DeleteFunc(m.letterAt, func(_ string, at wire.Offset) bool { return at < progress })
	for key, at := range m.letterAt {
		m.q.Waits.NoteLetter(Hash([]byte(key)), at)
	}
	m.discardBelow(progress)
	return before - len(m.letterAt)
}

func (m *model) end(offset wire.Offset, dead bool) {
	delete(m.holder, offset)
	if dead || m.delivered[offset] >= m.limit() {
		m.finished[offset], m.dead[offset] = true, true
	}
}

func (m *model) fetch(n int) int {
	h := m.session(n)
	picks := m.take(h, 1+m.rand.IntN(40))
	for _, p := range picks {
		offset := p.Label()
		if other, held := m.holder[offset]; m.finished[offset] || held && (other.Member != h.Member || other == h) {
			m.Fatalf("offset %d is finished, or held by %v", offset, other)
		}
		if _, waits := m.letterAt[m.keys[offset]]; waits {
			m.Fatalf("offset %d is handed out before a dead letter of its key", offset)
		}
		for earlier := range offset {
			if key := m.keys[offset]; m.rules.ByKey && key != "" && m.keys[earlier] == key && (!m.finished[earlier] || m.rules.Strict && m.dead[earlier]) {
				m.Fatalf("offset %d is handed out before %d", offset, earlier)
			}
		}
		if m.delivered[offset] = min(m.delivered[offset]+1, m.limit()); p.Deliveries != m.delivered[offset] {
			m.Fatalf("offset %d has delivery count %d, want %d", offset, p.Deliveries, m.delivered[offset])
		}
		m.holder[offset], m.lockEnd[offset] = h, m.now.Mono+m.rules.Lock
	}
	return len(picks)
}

func (m *model) settle(n int, types ...int8) {
	for offset := range wire.Offset(len(m.keys)) {
		if h, held := m.holder[offset]; held && h == m.session(n) {
			ackType := types[m.rand.IntN(len(types))]
			m.ack(h, ackType, offset, offset)
			switch ackType {
			case Accept:
				m.finished[offset] = true
				delete(m.holder, offset)
			case Renew:
				m.lockEnd[offset] = m.now.Mono + m.rules.Lock
			default:
				m.end(offset, ackType == Reject)
			}
		}
	}
}

func (m *model) wait(d time.Duration) {
	m.pass(d)
	for offset := range m.holder {
		if m.lockEnd[offset] <= m.now.Mono {
			m.end(offset, false)
		}
	}
}

func (m *model) moveLetters() int {
	letters := m.letters()
	for i, l := range letters {
		if key := m.keys[l.Label()]; m.rules.Strict && key != "" {
			m.letterAt[key] = m.written + wire.Offset(i)
		}
		if !m.dead[l.Label()] {
			m.Fatalf("offset %d is not due to become a dead letter", l.Label())
		}
		delete(m.dead, l.Label())
	}
	m.write(letters)
	return len(letters)
}

func (m *model) step() {
	switch n, dice := m.rand.IntN(len(m.sessions)), m.rand.IntN(100); {
	case dice < 40:
		m.fetch(n)
	case dice < 70:
		m.settle(n, Accept, Accept, Accept, Accept, Accept, Release, Release, Reject, Renew, Renew)
	case dice < 85:
		m.wait(time.Duration(m.rand.IntN(3000)) * time.Millisecond)
	case dice < 90:
		m.moveLetters()
	case dice < 93:
		m.sessions[n]++
	case dice < 96:
		m.q.Cache.Clear()
	case dice < 99:
		m.failOver()
		for offset := range m.holder {
			m.lockEnd[offset] = m.now.Mono + m.rules.Lock
		}
	case m.rules.Strict:
		m.discard(m.written - wire.Offset(m.rand.IntN(5)))
	default:
		m.rules.ByKey = !m.rules.ByKey
		m.q.SetRules(m.rules)
	}
	if m.q.Len() > m.rules.MaxRecords {
		m.Fatalf("the window has %d records", m.q.Len())
	}
	if m.rules.Strict {
		m.checkStored()
	}
}

func TestRandomHistories(t *testing.T) {
	testenv.Medium(t)
	parked, seeds := 0, uint64(150)
	if testing.Short() {
		seeds = 15
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &model{
				rig: newRig(t, func(r *Rules) {
					r.ByKey, r.Lock, r.Backoff = seed%4 > 0, 5*time.Second, []time.Duration{0, 4 * time.Second}
					r.MaxParked = int(seed%3) * 200
					if seed%3 == 2 {
						r.ByKey, r.Strict, r.MaxDeliveries = true, true, int16(seed%2)*3
					}
				}),
				rand: rand.New(rand.NewPCG(seed, 0)), finished: map[wire.Offset]bool{}, dead: map[wire.Offset]bool{},
				holder: map[wire.Offset]state.Holder{}, lockEnd: map[wire.Offset]time.Duration{}, delivered: map[wire.Offset]int16{},
				letterAt: map[string]wire.Offset{},
			}
			keys := make([]string, 500)
			for i := range keys {
				if k := m.rand.IntN(1 + m.rand.IntN(2+int(seed%40)+int(seed%5/4)*400)); k != 3 {
					keys[i] = fmt.Sprint(k)
				}
			}
			m.append(keys...)
			for range 400 {
				m.step()
				parked += m.q.Parked()
			}
			for idle := 0; idle < 3; idle++ {
				m.wait(m.rules.Lock)
				for m.fetch(0)+m.moveLetters()+m.discard(m.written) > 0 {
					m.settle(0, Accept)
					idle = 0
				}
			}
			if s := m.q.Snapshot(m.now); len(m.finished) != len(keys) || len(m.dead) > 0 || int(s.Start()) != len(keys) {
				t.Fatalf("%d of %d finished, %d letters are missing, and the state is %+v", len(m.finished), len(keys), len(m.dead), s)
			}
		})
	}
	if parked == 0 {
		t.Fatal("no key was ever parked")
	}
}

func TestHashIsStable(t *testing.T) {
	if null, empty, a := Hash(nil), Hash([]byte{}), Hash([]byte("a")); null != 0 || empty != 0xcbf29ce484222325 || a != 0xaf63dc4c8601ec8c {
		t.Fatalf("got %x, %x and %x", null, empty, a)
	}
}

// FuzzDecode reads a retry topic with any envelope, followed by any bytes.
func FuzzDecode(f *testing.F) {
	sealed := (&handlertopic.Envelope{Topic: "t", Record: wire.Record{Offset: 7, Key: []byte("k")}}).Seal()
	f.Add(sealed.Key, []byte("0"), []byte("v"))
	f.Add([]byte(nil), []byte("6"), []byte("\x00\x01"))
	f.Fuzz(func(t *testing.T, key, flags, value []byte) {
		headers := slices.Clone(sealed.Headers)
		headers[len(headers)-1].Value = flags
		builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic})
		if ok, _ := builder.Add(1, key, value, headers); !ok {
			return
		}
		buf, _ := builder.Build()
		wire.Batch(buf.B).Stamp(3, 0, 1, false)
		batches, err := Decode(0, slices.Concat(buf.B, value), nil, true)
		if err != nil || batches[0].First != 0 || !slices.Contains([]wire.Offset{3, 7}, batches[0].Originals[0]) {
			t.Fatalf("got %+v, %v; want the record under its own offset or its original's", batches, err)
		}
	})
}

func FuzzParseRecord(f *testing.F) {
	f.Add([]byte(buildBatch(0, wire.None, []string{"key"})[wire.HeaderSize:]))
	f.Fuzz(func(t *testing.T, p []byte) {
		if _, key, size := parseRecord(p); size > len(p) || len(key) > size {
			t.Fatalf("a key of %d bytes in a record of %d, from %d", len(key), size, len(p))
		}
	})
}
