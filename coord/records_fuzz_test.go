package coord

import (
	"bytes"
	"testing"

	"github.com/teralog/teralog/wire"
)

// seedEntry is an entry with each kind of record.
func seedEntry() []byte {
	topic := &Topic{Name: "a", ID: 2000, Created: 1, Settings: set("flush=sync"), Partitions: []PartitionPlace{{7, 0, dirA}, {7, 3, dirB}}}
	c := change{wire.UUID{1}, 2, []record{topicCreated{topic}, topicDeleted{2000}, topicsForgotten{[]wire.TopicID{2000}}, epochsBumped{dirA}, producersAllocated{1, 9}}}
	return joinEntry(1, appendChange(nil, c))
}

// FuzzEntry expects an entry that is read to be written as something that
// means the same, and replay to refuse or apply it without a panic.
func FuzzEntry(f *testing.F) {
	f.Add(seedEntry())
	f.Add(joinEntry(0, nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := readEntry(b)
		if err != nil {
			return
		}
		var changes []byte
		for _, c := range e {
			changes = appendChange(changes, c)
		}
		again, err := readEntry(joinEntry(len(e), changes))
		if err != nil {
			t.Fatalf("written again: %v", err)
		}
		one, two := emptyImage.edit(), emptyImage.edit()
		err1, err2 := one.replay(0, e), two.replay(0, again)
		if (err1 == nil) != (err2 == nil) || err1 == nil && !bytes.Equal(state(&one.Image), state(&two.Image)) {
			t.Fatalf("replayed: %v and %v", err1, err2)
		}
	})
}

// someCommands has one of each command.
func someCommands() []Command {
	full := create("a", 3, "flush=sync", "retention=1d")
	full.Request, full.ValidateOnly = wire.UUID{5}, true
	return []Command{full, DeleteTopic{wire.UUID{6}, 2000}, AllocateProducers{7}, Barrier{}}
}

// FuzzCommand expects what is read of a command to be written as it was.
func FuzzCommand(f *testing.F) {
	f.Add(AppendCommand(nil, CreateTopic{Placement: &Placement{[]nodes{{1, 2}}}}))
	f.Add(AppendCommand(nil, AlterDefaults{Set: set("flush=sync")}))
	for _, cmd := range someCommands() {
		f.Add(AppendCommand(nil, cmd))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if cmd, err := ReadCommand(b); err == nil && !bytes.Equal(AppendCommand(nil, cmd), b) {
			t.Fatalf("%+v is written otherwise", cmd)
		}
	})
}

// FuzzState expects a state that can be read to survive being written again.
func FuzzState(f *testing.F) {
	d := emptyImage.edit()
	e, _ := readEntry(seedEntry())
	e[0].records = e[0].records[:2]
	_ = d.replay(3, e)
	f.Add(state(&d.Image))
	_ = d.replay(4, entry{{records: []record{levelRaised{clusterLevel, nodes{7}}, itemSet{Op{Table: "t", Key: "k"}}}}})
	f.Add(state(&d.Image))
	f.Fuzz(func(t *testing.T, b []byte) {
		if i, err := readImage(b); err == nil {
			if again, err := readImage(state(i)); err != nil || !bytes.Equal(state(again), state(i)) {
				t.Fatalf("written again: %v", err)
			}
		}
	})
}
