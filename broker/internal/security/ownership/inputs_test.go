package ownership

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

func pick[T any](rnd *rand.Rand, all ...T) T { return all[rnd.IntN(len(all))] }

// randomCommand returns one that may be refused.
func randomCommand(rnd *rand.Rand, image *coord.Image) coord.Command {
	long := strings.Repeat("x", 130)
	names := []string{"a", "b", "c", "a.invalid", long, "_dlq.g", wire.RetryTopic("g", "a"), wire.RetryTopic("g", long)}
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
	return pick[coord.Command](rnd,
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
		pick[coord.Command](rnd,
			write(Table, "_dlq.g/"+other, []byte("g")),
			FirstPut(RecordOrigins(image, t, []string{pick(rnd, other, "")})),
			FirstPut(ReserveOrigins(image, name, "mirrors", "m", []string{other})),
			FirstPut(NewIndex(image, nil).Unrecorded(image))),
	)
}

func TestIndexAgreesWithARebuild(t *testing.T) {
	h := nodetest.New(t)
	for seed := range uint64(100) {
		rnd, image := rand.New(rand.NewPCG(seed, 0)), h.Node.Image()
		var got *Index
		for step := range 150 {
			cmd := randomCommand(rnd, image)
			next, err := image.Preview(cmd, h.Now())
			if err != nil {
				continue
			}
			image, got = next, NewIndex(next, got)
			contents := func(x *Index) any {
				return []any{x.topics, x.txnIDs, x.copies, x.letters, x.holders, x.Unrecorded(image)}
			}
			if want := NewIndex(image, nil); !reflect.DeepEqual(contents(got), contents(want)) {
				t.Fatalf("seed %d, step %d, %#v:\ngot  %v\nwant %v", seed, step, cmd, contents(got), contents(want))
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
	if NewIndex(h.Node.Image(), old).stored != old.stored {
		t.Error("the index was built again")
	}
}

// BenchmarkRebuild is what each step of a new handler costs a broker, among 20,000 topics and 1,000 other handlers.
func BenchmarkRebuild(b *testing.B) {
	h := nodetest.New(b)
	image := h.Node.Image()
	apply := func(cmd coord.Command) {
		next, err := image.Preview(cmd, h.Now())
		h.Must(err)
		image = next
	}
	for n := range 18_000 {
		name := fmt.Sprint("orders-", n)
		apply(coord.CreateTopic{Name: name, Partitions: 1})
		for n < 1000 {
			cmd, err := Next(image, name, name)
			h.Must(err)
			if cmd == nil {
				break
			}
			apply(cmd)
		}
	}
	for b.Loop() {
		NewIndex(image, nil)
	}
}
