package ownership

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func pick[T any](rnd *rand.Rand, all ...T) T { return all[rnd.IntN(len(all))] }

// randomNames returns a few groups, and topics that have to do with them and with each other.
func randomNames(rnd *rand.Rand) (groups, names []string) {
	long := strings.Repeat("x", maxSourcePart)
	groups = pick(rnd, []string{"g"}, []string{"g", "h"}, []string{"g", "g.a"}, []string{"g/h", "g_h"},
		[]string{"g/h", wire.DeadLetterTopic("g/h")[len(deadLetterPrefix):]})
	if rnd.IntN(30) == 0 { // rarely, since their topics are slow to name
		huge := strings.Repeat("g", 210)
		groups = []string{huge + "1", huge + "2", huge + huge[:40]}
	}
	names = pick(rnd, []string{"a", "b", "a.b"}, []string{"a", "b", "a.invalid"}, []string{long, long + "1", long + "2"},
		[]string{"a", "_retry.g.", "_retry.g.a.0123456789ab"}, []string{"a"})
	for _, group := range groups {
		names = append(names, wire.DeadLetterTopic(group))
	}
	for range rnd.IntN(5) {
		names = append(names, wire.RetryTopic(pick(rnd, groups...), pick(rnd, names...)))
	}
	return groups, names
}

// randomCommand returns one that may be refused.
func randomCommand(rnd *rand.Rand, x *Index, groups, names []string) coord.Command {
	image, group := x.image, pick(rnd, groups...)
	name, other, job := pick(rnd, names...), pick(rnd, names...), backupapi.Job{Job: "j"}
	t := cmp.Or(image.AnyTopic(name), new(coord.Topic))
	write := func(table, key string, value []byte) coord.Command {
		return coord.Put{Ops: []coord.Op{{Table: table, Key: key, Value: value, Delete: rnd.IntN(2) == 0}}}
	}
	history, _ := json.Marshal(map[string]any{"History": []backupapi.Job{job}})
	var epochs int64
	for _, p := range t.States {
		epochs += int64(p.LeaderEpoch)
	}
	setting := pick(rnd, "delay.target="+other, "retention.age=1h", "retention.age=none", "trash.period=1h", "mirror.role=sealed")
	step, _ := x.NextForBroker(group, name, false)
	return pick[coord.Command](rnd,
		cmp.Or[coord.Command](step, FirstPut(x.Garbage())),
		coord.CreateTopic{Name: name, Partitions: 1},
		coord.CreateTopic{Name: name, Partitions: 1, Settings: nodetest.Settings(setting)},
		coord.AlterTopic{ID: t.ID, Set: nodetest.Settings(setting)},
		coord.DeleteTopic{ID: t.ID},
		pick[coord.Command](rnd, coord.UndeleteTopic{Name: name}, coord.PurgeTopic{Name: name}),
		coord.MirrorTopic{ID: t.ID, Promote: t.Config.Mirror == coord.MirrorTarget, Link: coord.Op{Table: "links", Key: name}},
		coord.ImportTopic{Step: coord.ImportBegin, ID: RestoredID(job, t.ID), Name: other, Created: t.Created, Partitions: 1, Replication: 1},
		coord.ImportTopic{Step: coord.ImportFinish, ID: t.ID, EpochSum: epochs},
		write(importTable, idOf(t), []byte{1, 0, 0, 1}),
		write(backupTable, stateKey, history),
		write("mirrors", "m", nil),
		write(Table, pick(rnd, wire.DeadLetterTopic(group), name)+"/"+pick(rnd, other, ""), []byte(group)),
		pick(rnd,
			FirstPut(RecordOrigins(image, t, []string{pick(rnd, other, "")})),
			FirstPut(ReserveOrigins(image, name, "mirrors", "m", []string{other})),
			FirstPut(x.Unrecorded())),
	)
}

// difference compares all that decisions and writes are made from with the reference.
func difference(x *Index, groups, names []string) (found string) {
	check := func(what string, got, want any) {
		if !reflect.DeepEqual(got, want) {
			found += fmt.Sprintf("\n%s: got %v, want %v", what, got, want)
		}
	}
	image, want := x.image, newReference(x.image)
	topics, txnIDs := map[string]*owner{}, map[string][]*owner{}
	for l := range cow.Values(x.owned.byKey) {
		topics[l.key] = x.ownerOf(l.key)
	}
	for l := range cow.Values(x.txnIDs.byKey) {
		txnIDs[l.key] = nil
		for _, o := range x.txnIDs.to(l.key) {
			txnIDs[l.key] = append(txnIDs[l.key], o)
		}
	}
	check("owners", topics, want.topics)
	check("transactional ids", txnIDs, want.txnIDs)
	copies := slices.Collect(maps.Keys(want.copies))
	for name := range cow.From(x.copies, "") {
		copies = append(copies, name)
	}
	for _, name := range distinct(copies) {
		check("origins of "+name, fmt.Sprint(x.copyOf(name)), fmt.Sprint(want.copies[name]))
	}
	check("names", slices.Concat(x.withPrefix(deadLetterPrefix), x.withPrefix(retryPrefix)), want.names)
	check("holders", slices.Collect(cow.Values(x.holders)), want.holders)
	check("missing", x.missing(), want.missing(image))
	check("unrecorded", x.Unrecorded(), want.unrecorded(image))
	for _, group := range groups {
		check("sources", sourcesOf(group, x.withPrefix), topicNames(image.Topics()).sourcesOf(group))
		check("garbage", x.garbage(wire.DeadLetterTopic(group)), garbage(image, wire.DeadLetterTopic(group)))
	}
	delays := map[string][]*coord.Topic{}
	for _, t := range image.Topics() {
		delays[t.Config.DelayTarget] = append(delays[t.Config.DelayTarget], t)
	}
	for _, name := range names {
		check("delay topics", x.DelayTopics(name), delays[name])
	}
	return found
}

func TestIndexAgreesWithARebuild(t *testing.T) {
	testenv.Medium(t)
	h := nodetest.New(t)
	for seed := range uint64(150) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		groups, names := randomNames(rnd)
		history := []*Index{NewIndex(h.Node.Image(), nil)}
		for step := range 150 {
			last, earlier := history[len(history)-1], pick(rnd, history...)
			cmd := randomCommand(rnd, last, groups, names)
			h.Advance(pick(rnd, 0, time.Millisecond)) // old restores are guessed by times of creation
			image, err := last.image.Preview(cmd, h.Now())
			if err != nil {
				continue
			}
			f := func(how string, x *Index) {
				if found := difference(x, groups, names); found != "" {
					t.Fatalf("seed %d, step %d, %#v, %s:%s", seed, step, cmd, how, found)
				}
			}
			next := NewIndex(image, last)
			history = append(history, next)
			f("the next image", next)
			switch step % 4 {
			case 0:
				f("skipped images", NewIndex(image, earlier))
			case 1:
				f("an older image", NewIndex(earlier.image, next))
			case 2:
				f("from nothing", NewIndex(image, nil))
			case 3:
				f("an index that others were derived from", earlier)
			}
		}
	}
}

func TestOrdinaryChangesKeepTheIndex(t *testing.T) {
	h := nodetest.New(t)
	letters := h.Create("_dlq.g").ID().Topic
	old := NewIndex(h.Node.Image(), nil)
	h.Create("orders")
	h.Must(h.Submit(coord.AlterTopic{ID: letters, Set: nodetest.Settings("retention.age=1h")}))
	h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: backupTable, Key: stateKey}}}))
	if NewIndex(h.Node.Image(), old).Revision() != old.Revision() {
		t.Error("the index was built again")
	}
}

// A timeline holds the images that a series of commands has made.
type timeline struct {
	h      *nodetest.Host
	x      *Index
	images []*coord.Image
}

// apply also makes the writes that the controller would follow cmd with.
func (l *timeline) apply(cmd coord.Command) {
	image, err := l.x.image.Preview(cmd, l.h.Now())
	l.h.Must(err)
	l.x, l.images = NewIndex(image, l.x), append(l.images, image)
	if ops := append(l.x.Unrecorded(), l.x.Garbage()...); len(ops) > 0 {
		l.apply(FirstPut(ops))
	}
}

func (l *timeline) addHandler(group, source string) {
	for range 3 { // two topics, and their owner
		cmd, err := l.x.Next(group, source)
		l.h.Must(err)
		l.apply(cmd)
	}
}

// populate returns a full image, and a function that does a broker's work while a handler and a delay topic come and go.
func populate(t testing.TB, topics, handlers int) (*coord.Image, func()) {
	h := nodetest.New(t)
	l := timeline{h: h, x: NewIndex(h.Node.Image(), nil)}
	for n := range topics {
		name := fmt.Sprint("orders-", n)
		l.apply(coord.CreateTopic{Name: name, Partitions: 1})
		if n < handlers {
			l.addHandler("shop."+name, name)
		}
		l.images = nil
	}
	full := l.x
	l.addHandler("shop.new", "orders-0")
	l.apply(coord.CreateTopic{Name: "later", Partitions: 1, Settings: nodetest.Settings("delay.target=orders-0")})
	for _, name := range []string{"later", wire.DeadLetterTopic("shop.new"), wire.RetryTopic("shop.new", "orders-0")} {
		l.apply(coord.DeleteTopic{ID: l.x.image.Topic(name).ID})
	}
	return full.image, func() {
		x := full
		for _, image := range l.images {
			x = NewIndex(image, x)
			x.Unrecorded()
			x.Garbage()
			x.Next("shop.new", "orders-0")
		}
	}
}

func TestChangesCostWhatTheyAffect(t *testing.T) {
	allocations := func(handlers int) float64 {
		_, changes := populate(t, handlers, handlers)
		return testing.AllocsPerRun(3, changes)
	}
	few, many := allocations(10), allocations(400)
	if many > 1.2*few { // larger maps have more chunks
		t.Errorf("got %v allocations among 400 handlers, and %v among 10", many, few)
	}
}

// BenchmarkIndex runs among 20,000 topics and 1,000 handlers.
func BenchmarkIndex(b *testing.B) {
	image, changes := populate(b, 18_000, 1000)
	f := func(name string, run func()) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				run()
			}
		})
	}
	f("changes", changes)
	f("build", func() { NewIndex(image, nil) })
	f("reference", func() { newReference(image) })
}
