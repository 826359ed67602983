package standby

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A storeRig fails the appends once it has made a number of them.
type storeRig struct {
	*shardtest.Host
	t       *testing.T
	store   Store
	allowed int // negative: all
}

var mirrorID = wire.UUID{1}

func newStoreRig(t *testing.T) *storeRig {
	r := &storeRig{Host: shardtest.New(1), t: t, allowed: -1}
	config := r.Config()
	config.Topic = r
	r.store = NewStore(config)
	r.reload()
	return r
}

func (r *storeRig) Append(p int32, epoch wire.Epoch, at wire.Offset, b wire.Batch, done func(error)) {
	if r.allowed == 0 {
		done(wire.CodeNotLeader)
		return
	}
	r.allowed--
	r.Host.Append(p, epoch, at, b, done)
}

// reload returns the base that a successor finds.
func (r *storeRig) reload() (base *Cut) {
	r.allowed = -1
	r.Elect()
	r.store.Refresh()
	r.Advance(5 * time.Second)
	r.store.Load(r.State(0).Epoch, mirrorID, func(c *Cut, err error) {
		if err != nil {
			r.t.Fatal(err)
		}
		base = c
	})
	r.Settle()
	return base
}

func (r *storeRig) save(base *Cut) (err error) {
	err = wire.CodeTimeout
	r.store.Save(r.State(0).Epoch, mirrorID, base, func(outcome error) { err = outcome })
	r.Settle()
	return err
}

func TestLargeBaseIsReplacedAtomically(t *testing.T) {
	testenv.Medium(t)
	old, large := newCut(t, 1, 10, 20), newCut(t, 2, 11, 20)
	for n := range int64(3) {
		p, _ := cut.ParsePart(cut.Encode(&cut.GroupPart{Header: cut.Header{Topic: 1}, Group: string(rune('a' + n)),
			Offsets: []wire.GroupOffset{{Metadata: strings.Repeat("m", 6<<20)}}}))
		large.Find(1).Groups = append(large.Find(1).Groups, p.(*cut.GroupPart))
	}
	for allowed, saved := 0, false; !saved; allowed++ {
		r := newStoreRig(t)
		r.save(old)
		r.allowed = allowed
		saved = r.save(large) == nil
		want, keys := old, 7
		if saved {
			want, keys = large, 10
		}
		if got := r.reload(); got.checksum() != want.checksum() || r.Compact() != keys || allowed > 10 {
			t.Fatalf("after %d appends: cut %d in %d keys, want cut %d in %d", allowed, got.Time, r.Compact(), want.Time, keys)
		}
	}
}

func TestRenewal(t *testing.T) {
	r, copies := newStoreRig(t), copiedTo(0, 0, 0, 0)
	f := func(name, want string) {
		t.Helper()
		c := r.reload()
		if got := fmt.Sprint(c.TimeOf(c.Find(1)), c.TimeOf(c.Find(2)), c.TimeOf(c.Find(3))); got != want {
			t.Errorf("%s: the topics have the times %s, want %s", name, got, want)
		}
	}
	renew := func(at int64) {
		r.save(r.reload().Renewed(at, at))
	}
	r.save(newCut(t, 1, 10, 20, 30).Then(newCut(t, 2, 10, 20), copies))
	renew(3)
	renew(4)
	f("the third was not in the cut", "4 4 1")
	r.save(r.reload().Then(newCut(t, 5, 10), copies))
	f("the second keeps its renewal", "5 4 1")
	renew(6)
	r.store.Retain(func() []wire.UUID { return nil }, func(error) {})
	r.Settle()
	if keys := r.Compact(); keys != 0 {
		t.Errorf("%d keys outlast the mirror", keys)
	}
}

// frozenRecords returns the header and the parts that a feature level has stored. They must never change.
func frozenRecords(t *testing.T, level int) (header []byte, parts [][]byte) {
	text, err := os.ReadFile(fmt.Sprintf("../../../../testdata/vectors/mirror-base-level%d.txt", level))
	if err != nil {
		t.Fatal(err)
	}
	var values [][]byte
	for line := range strings.FieldsSeq(string(text)) {
		value, err := hex.DecodeString(line)
		if err != nil {
			t.Fatal(err)
		}
		values = append(values, value)
	}
	return values[0], values[1:]
}

func TestBaseOfLevel4IsReadAndReplaced(t *testing.T) {
	want := newCut(t, 9, 10)
	want.TakenAt, want.Number, want.Others = 8, 7, cut.SetOf(cut.Half(2))
	header, parts := frozenRecords(t, 4)
	r := newStoreRig(t)
	r.Replicate(0, 100, shard.Record{Key: mirrorID[:], Value: header})
	if got := r.reload(); got.Time != 0 {
		t.Errorf("without its parts: got %+v, want no cut", got)
	}
	for i, part := range parts {
		h := cut.HashOf(part)
		r.Replicate(0, wire.Offset(101+i), shard.Record{Key: slices.Concat(mirrorID[:], h[:]), Value: part})
	}
	got := r.reload()
	if got.Time != 9 || got.TimeOf(got.Find(1)) != 9 || got.Find(1).Local != want.Find(1).Local || got.Find(1).End(0).End != 10 ||
		got.TakenAt != 8 || got.Number != 7 || !got.Others.Has(cut.Half(2)) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
	if err := r.save(got); err != nil {
		t.Fatal(err)
	}
	if again := r.reload(); again.checksum() != got.checksum() {
		t.Errorf("after a save: got %+v, want %+v", again, got)
	}
}

func TestFrozenRecords(t *testing.T) {
	base := newCut(t, 9, 10)
	base.TakenAt, base.Number, base.Others, base.Marks = 8, 7, cut.SetOf(cut.Half(2)), cut.Marks{{LossEpoch: 1, Offset: 5}}
	s := encode(base)
	var parts [][]byte
	for _, h := range sortedKeys(s.parts) {
		parts = append(parts, s.parts[h])
	}
	if header, want := frozenRecords(t, 5); !bytes.Equal(s.header, header) || !reflect.DeepEqual(parts, want) {
		t.Errorf("got %x and %x, want %x and %x", s.header, parts, header, want)
	}
	r := newStoreRig(t)
	r.save(base)
	keys := r.Compact()
	const stray = "0123456789abcdef"
	for i, record := range [][2]string{{"s", stray}, {stray, "a part"}} {
		r.Replicate(0, wire.Offset(100+i), shard.Record{Key: append(mirrorID[:], record[0]...), Value: []byte(record[1])})
	}
	if c := r.reload(); c.checksum() != base.checksum() || r.Compact() != keys {
		t.Errorf("with a stray: got %+v in %d keys, want %+v in %d", c, r.Compact(), base, keys)
	}
}

func TestSuccessiveBasesAreStoredByTheirChanges(t *testing.T) {
	r, rnd, base := newStoreRig(t), rand.New(rand.NewPCG(1, 2)), new(Cut)
	for step := range int64(400) {
		id := 1 + wire.TopicID(rnd.IntN(6))
		base = &Cut{Time: 1 + step, Topics: base.Fork(), Others: base.Others.Without(cut.Half(id))}
		base.Put(id, newCut(t, 1, slices.Repeat([]wire.Offset{wire.Offset(rnd.IntN(3))}, 6)...).Find(id).at(rnd.Int64N(2)))
		if rnd.IntN(5) == 0 {
			base.Put(id, nil)
			base.Others = base.Others.With(cut.Half(id))
		}
		if err := r.save(base); err != nil {
			t.Fatal(err)
		}
		if step%20 == 0 && !reflect.DeepEqual(encode(r.reload()), encode(base)) {
			t.Fatalf("step %d: another base is stored", step)
		}
	}
}
