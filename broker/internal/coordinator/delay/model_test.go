package delay

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var modelSeeds = flag.Uint64("model-seeds", 12, "seeds of TestStoreAgreesWithAModel")

// A modelRecord has been neither delivered nor cancelled.
type modelRecord struct {
	id                 wire.DelayID // without a serial if it came through the delay topic
	key, value         string
	viaTopic           bool
	staged, cancelling bool // by the open transaction
}

// A model is a list of records in the order of their scheduling, beside a coordinator that gets the same requests.
type model struct {
	*rig
	rnd       *rand.Rand
	records   []*modelRecord
	cancelled []*modelRecord
	number    int   // of the last record
	txnNumber int16 // of the open transaction
}

func (m *model) oneIn(n int) bool { return m.rnd.IntN(n) == 0 }

// anyKey returns one of a few that are used often, or of many that are not.
func (m *model) anyKey() string { return fmt.Sprint(m.rnd.IntN([]int{20, 1000}[m.rnd.IntN(2)])) }

func (m *model) newRecord() (*modelRecord, int64) {
	m.number++
	padding := strings.Repeat(".", m.rnd.IntN([]int{1, 100, 100, 6000}[m.rnd.IntN(4)]))
	r := &modelRecord{key: m.anyKey(), value: fmt.Sprintf("<%d>%s", m.number, padding)}
	m.records = append(m.records, r)
	return r, 100 * m.rnd.Int64N([]int64{20, 300, 3000}[m.rnd.IntN(3)])
}

func (m *model) drop(match func(*modelRecord) bool) (n int64) {
	m.records = slices.DeleteFunc(m.records, func(r *modelRecord) bool {
		if match(r) {
			m.cancelled, n = append(m.cancelled, r), n+1
		}
		return match(r)
	})
	return n
}

// maybeInTxn decides about the next request.
func (m *model) maybeInTxn() bool {
	m.txn = wire.TxnProducer{}
	if m.oneIn(4) {
		m.txn = wire.TxnProducer{TxnID: "t", ID: 7, Epoch: m.txnNumber}
	}
	return m.txn.ID != 0
}

func (m *model) scheduleSome() {
	var records []wire.Record
	var delays []int64
	from, staged := len(m.records), m.maybeInTxn()
	for range 1 + m.rnd.IntN(30) {
		r, delay := m.newRecord()
		records, delays = append(records, wire.Record{Key: []byte(r.key), Value: []byte(r.value)}), append(delays, delay)
	}
	for i, id := range m.scheduleAll(wire.CodeOK, m.rnd.Int32N(5)/4, records, delays) {
		m.records[from+i].id, m.records[from+i].staged = id, staged
	}
}

func (m *model) cancelByID() {
	all := slices.Concat(m.records, m.cancelled)
	r, want := all[m.rnd.IntN(len(all))], wire.CodeUnknownDelay
	if r.viaTopic {
		return
	}
	if m.drop(func(other *modelRecord) bool { return other == r && !r.staged }) > 0 {
		want = wire.CodeOK
	}
	m.cancel(r.id, want)
}

func (m *model) cancelByKey() {
	keys, inTxn := []string{m.anyKey(), m.anyKey(), m.anyKey()}, m.maybeInTxn()
	want := m.drop(func(r *modelRecord) bool { return !inTxn && slices.Contains(keys, r.key) })
	for _, r := range m.records {
		if inTxn && !r.cancelling && slices.Contains(keys, r.key) {
			r.cancelling, want = true, want+1
		}
	}
	req := m.keysRequest(keys...)
	req.Session.ID[0]++
	for again := true; again; again = m.oneIn(3) { // the response was lost
		if got := m.cancelKeys(wire.CodeOK, req).Cancelled; got != want {
			m.t.Fatalf("%d records of %v were cancelled, want %d", got, keys, want)
		}
		m.scheduleSome()
	}
}

func (m *model) endTxn(commit bool) {
	m.expect(wire.CodeOK, func(done func(error)) { m.c.EndTxn(0, 7, int64(m.txnNumber), commit, done) })
	m.drop(func(r *modelRecord) bool { return commit && r.cancelling || !commit && r.staged })
	for _, r := range m.records {
		r.staged, r.cancelling = false, false
	}
	m.txnNumber++
}

func (m *model) produceSome() {
	var records []wire.Record
	for range 1 + m.rnd.IntN(20) {
		if key := m.anyKey(); m.oneIn(3) {
			m.drop(func(r *modelRecord) bool { return r.viaTopic && r.key == key })
			records = append(records, tombstone(key))
			continue
		}
		r, delay := m.newRecord()
		r.viaTopic, r.id = true, wire.DelayID{Target: laterRoute.TargetPartition(), Due: m.now().Wall + 1 + delay}
		records = append(records, timeout(r.key, r.value, delay))
	}
	m.produce(records...)
}

// pass lets time pass, and expects each delivery to be of the first pending record.
func (m *model) pass(d time.Duration) {
	m.takeAll()
	m.Advance(d)
	slices.SortStableFunc(m.records, func(a, b *modelRecord) int { return cmp.Compare(a.id.Due, b.id.Due) })
	for n := range m.targets {
		pending := func(r *modelRecord) bool { return !r.staged && int(r.id.Target.Partition) == n }
		for _, got := range m.targets[n].records {
			i := slices.IndexFunc(m.records, pending)
			if i < 0 || m.records[i].value != string(got.Value) || m.records[i].cancelling || int64(got.Offset) < m.records[i].id.Due {
				m.t.Fatalf("partition %d got %.20s out of turn", n, got.Value)
			}
			m.records = slices.Delete(m.records, i, i+1)
		}
		m.targets[n].records = nil
		i := slices.IndexFunc(m.records, pending)
		if i >= 0 && !m.targets[n].dropReplies && !m.records[i].cancelling && m.records[i].id.Due < m.now().Wall-2 {
			m.t.Fatalf("%.20s is late", m.records[i].value)
		}
	}
}

// promote continues in a standby from a cut, which the open transaction misses.
func (m *model) promote() {
	from, to := m.rig, newRig(m.t)
	to.step, to.mirroring.Role = time.Duration(from.now().Wall-to.now().Wall)*time.Millisecond, coord.MirrorTarget
	taken := len(from.topic.batches)
	m.produceSome()
	var cut Snapshot
	from.expect(wire.CodeOK, func(done func(error)) {
		from.c.Snapshot(0, wire.UUID{1}, time.Second, func(id wire.TopicID) bool { return id == 2000 }, []Route{laterRoute}, func(s Snapshot, _ error) { cut = s }, done)
	})
	repeat := func(call func(done func(bool, error))) {
		for more := true; more || m.oneIn(2); {
			to.powerCut = m.oneIn(3)
			to.expect(wire.CodeOK, func(done func(error)) {
				call(func(again bool, err error) {
					more = again
					done(err)
				})
			})
		}
	}
	for _, t := range cut.Targets { // each has the release that is under way
		for _, s := range t.Spans {
			ids := []PageID{{t.Target, int64(s.Page)}}
			from.c.ReadPages(ids, func(pages [][]byte, _ error) { to.addCopies(wire.CodeOK, ids, pages) })
			from.Settle()
		}
		repeat(func(done func(bool, error)) { to.c.Activate(t.Target, t.Spans, 0, unfenced, done) })
	}
	b, rest := cut.Backlogs[0], slices.Concat(from.topic.batches[taken:]...)
	untaken, err := from.c.Untaken(b, func() (data []byte, _ error) {
		data, rest = rest, nil
		return data, nil
	})
	if err != nil {
		m.t.Fatalf("%v", err)
	}
	for _, records := range untaken.Records {
		to.expect(wire.CodeOK, func(done func(error)) {
			to.c.Import(&peer.ImportDelaysRequest{Target: b.TargetPartition(), Records: records}, unfenced, done)
		})
	}
	for _, keys := range untaken.Cancelled {
		req := peer.CancelInShardRequest{Keys: keys, Via: b.Writer.Via, Below: b.FirstSerial}
		repeat(func(done func(bool, error)) { to.c.CancelCopied(b.TargetPartition(), req, unfenced, done) })
	}
	m.rig, to.mirroring.Role, to.answersCatchUps = to, coord.MirrorNone, true
	m.endTxn(false)
	for _, r := range slices.Concat(m.records, m.cancelled) {
		r.id.Serial -= MoveShift
	}
}

// wantErased expects the log to hold no cancelled record.
func (m *model) wantErased() {
	m.Compact()
	stored := map[string]bool{}
	m.inspect(func(x *machine) {
		x.shard.Read(0, math.MaxInt32, func(_ wire.Offset, r shard.Record) bool {
			if r.Key[0] == pageKind && r.Value != nil {
				es, _, _ := parsePage(r.Value)
				for _, e := range es {
					var rec wire.Record
					e.decode(&rec)
					stored[string(rec.Value)] = true
				}
			}
			return true
		})
	})
	has := func(r *modelRecord) bool { return stored[r.value] }
	if slices.ContainsFunc(m.cancelled, has) || !has(m.records[0]) {
		m.t.Fatalf("the log has a cancelled record, or lacks a pending one")
	}
}

func runModel(t testing.TB, seed uint64) {
	m := &model{rig: newRig(t), rnd: rand.New(rand.NewPCG(seed, 0)), txnNumber: 1}
	m.answersCatchUps = true
	m.scheduleSome()
	const steps = 600
	promoteAt := m.rnd.IntN(steps)
	for step := range steps {
		m.powerCut = m.oneIn(40)
		switch n := m.rnd.IntN(100); {
		case step == promoteAt:
			m.promote()
		case n < 35:
			m.scheduleSome()
		case n < 50:
			m.cancelByID()
		case n < 65:
			m.cancelByKey()
		case n < 72:
			m.endTxn(!m.oneIn(3))
		case n < 85:
			m.produceSome()
			m.takeAll()
		case n < 87:
			m.Compact()
		case n < 89:
			m.Elect()
		default:
			m.targets[0].dropReplies = m.oneIn(3)
			m.pass(time.Duration(300+m.rnd.IntN(1500)) * time.Millisecond)
		}
	}
	m.targets[0].dropReplies = false
	m.endTxn(true)
	m.pass(eraseAfter + 2*tickInterval)
	m.wantErased()
	if got := m.c.Stats().Pending; got != int64(len(m.records)) {
		t.Fatalf("%d records are pending, want %d", got, len(m.records))
	}
	m.pass(5 * time.Minute)
	m.inspect(func(x *machine) {
		left := len(m.records) + len(x.pages) + len(x.index.slots) + len(x.cancels.byProducer) + len(x.rewriter.holed) + len(x.sizes.bytes) + int(x.cachedBytes)
		for _, t := range x.targets {
			left += len(t.windows) + len(t.tiers) + len(t.cancelling)
		}
		if left > 0 {
			t.Fatalf("something is left: %+v", x)
		}
	})
}

// TestStoreAgreesWithAModel mixes cancellations, transactions, failovers, power cuts, a promotion and the upgrade.
func TestStoreAgreesWithAModel(t *testing.T) {
	testenv.Medium(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runModel(t, seed) })
	}
}
