package coord

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// oldTopic returns a topic as feature level 1 created it, with a partition in each of dirs.
func oldTopic(t *testing.T, name string, id wire.TopicID, settings []wire.Setting, dirs ...wire.UUID) *Topic {
	topic := &Topic{Name: name, ID: id, Created: testEnv().now.Wall}
	for _, dir := range dirs {
		topic.Partitions = append(topic.Partitions, PartitionPlace{Leader: 7, Dir: dir})
	}
	topic.States = singleReplicas(topic.Partitions)
	if err := topic.configure(settings); err != nil {
		t.Fatal(err)
	}
	return topic
}

// replayed returns the image after an entry for each change.
func replayed(t *testing.T, changes ...change) *Image {
	t.Helper()
	d := emptyImage.edit()
	for _, c := range changes {
		if err := d.replay(d.version+1, entry{c}); err != nil {
			t.Fatal(err)
		}
	}
	return &d.Image
}

// someImage returns an image of feature level 1 in which nothing is empty.
func someImage(t *testing.T) *Image {
	t.Helper()
	named, deletion := create("a", 3, "flush=sync", "retention.age=none"), DeleteTopic{wire.UUID{4}, 2002}
	named.Request = wire.UUID{1, 2, 3}
	return replayed(t,
		change{named.Request, checksum(named), []record{topicCreated{oldTopic(t, "a", 2000, named.Settings, dirA, dirB, dirA)}}},
		change{records: []record{topicCreated{oldTopic(t, "b", 2001, nil, dirB)}}},
		change{records: []record{topicCreated{oldTopic(t, "c", 2002, nil, dirA, dirB)}}},
		change{deletion.Request, checksum(deletion), []record{topicDeleted{2002}}},
		change{records: []record{epochsBumped{dirA}}},
		change{records: []record{producersAllocated{1, 1000}}})
}

// state returns the bytes that equal images have in common.
func state(i *Image) []byte { return appendState(wire.Append64(nil, i.version), i) }

// seven is the node that tests run.
var seven = raft.Peer{ID: 7, Incarnation: raft.UUID(dirA)}

func TestRecords(t *testing.T) {
	topic := someImage(t).Topic("a")
	f := func(r record) {
		t.Helper()
		b := joinEntry(1, appendChange(nil, change{wire.UUID{5}, 6, []record{r}}))
		e, err := readEntry(b)
		if err != nil || len(e) != 1 || e[0].request != (wire.UUID{5}) || e[0].sum != 6 {
			t.Fatalf("%T: read back %+v, %v", r, e, err)
		}
		if again := joinEntry(1, appendChange(nil, e[0])); !bytes.Equal(again, b) {
			t.Fatalf("%T: %x was read, %x is written", r, b, again)
		}
		for n := range b {
			if _, err := readEntry(b[:n]); !errors.Is(err, wire.ErrCorrupt) {
				t.Fatalf("%T cut to %d of %d bytes: %v", r, n, len(b), err)
			}
		}
		if _, err := readEntry(append(b[:len(b):len(b)], 0)); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("%T with a byte too much: %v", r, err)
		}
	}

	f(topicCreated{topic})
	f(topicDeleted{2001})
	f(topicsForgotten{[]wire.TopicID{2001, math.MaxInt64}})
	f(epochsBumped{dirA})
	f(producersAllocated{1 << 40, 1000})
}

// TestNewer expects intact bytes of a later version to be called that, since
// the remedy is another than for damage.
func TestNewer(t *testing.T) {
	f := func(b []byte) {
		t.Helper()
		if _, err := readEntry(b); !errors.Is(err, storage.ErrNewer) || errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("%x: %v", b, err)
		}
	}

	f([]byte{entryVersion + 1, 0})
	f(joinEntry(1, append(make([]byte, 20), 1, 99, 2, 'h', 'i')))
	topic := *someImage(t).Topic("b")
	topic.Settings = set("compaction=on")
	f(joinEntry(1, appendChange(nil, change{records: []record{topicCreated{&topic}}})))
}

// TestBoundsMoveLater reads settings that were accepted once under wider bounds.
func TestBoundsMoveLater(t *testing.T) {
	topic := *someImage(t).Topic("b")
	topic.Settings = set("flush.interval=20h")
	e, err := readEntry(joinEntry(1, appendChange(nil, change{records: []record{topicCreated{&topic}}})))
	if err != nil || e[0].records[0].(topicCreated).topic.Config.FlushInterval.Hours() != 20 {
		t.Fatalf("%+v, %v", e, err)
	}
}

// TestReplayRefuses replays records that follow from no state.
func TestReplayRefuses(t *testing.T) {
	i := someImage(t)
	rename := func(of string, name string, id wire.TopicID) record {
		topic := *i.Topic(of)
		topic.Name, topic.ID = name, id
		return topicCreated{&topic}
	}
	f := func(r record) {
		t.Helper()
		if err := i.edit().replay(9, entry{{records: []record{r}}}); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("%+v: %v", r, err)
		}
	}

	f(rename("a", "a", 3000))
	f(rename("a", "z", 2000))
	f(rename("a", "z", 2002)) // deleted
	f(topicDeleted{2002})
	f(topicDeleted{7})
	f(topicsForgotten{[]wire.TopicID{2000}})
	f(topicsForgotten{[]wire.TopicID{2002, 2002}})
	f(producersAllocated{1000, 10})
	f(producersAllocated{1001, 0})
	f(producersAllocated{1001, -1})
	f(producersAllocated{1001, math.MaxInt64 - 1000})
	i.Topic("b").States[0].LeaderEpoch = math.MaxInt32
	f(epochsBumped{i.Topic("b").Partitions[0].Dir})
}

// TestLeast holds the counts that are checked before memory is taken to the
// smallest elements there are.
func TestLeast(t *testing.T) {
	topic := func(name string, id wire.TopicID) record { return topicCreated{oldTopic(t, name, id, nil, dirA)} }
	i := replayed(t, change{records: []record{topic("a", 2000), topic("b", 2001), topic("c", 2002), topicDeleted{2001}}})
	if n := len(appendTopic(nil, i.Topic("a"))); n != leastTopic {
		t.Fatalf("the smallest topic has %d bytes, not %d", n, leastTopic)
	}
	again, err := readImage(state(i))
	if err != nil || !bytes.Equal(state(again), state(i)) {
		t.Fatal(err)
	}
}

func TestSnapshot(t *testing.T) {
	i := someImage(t)
	again, err := readImage(state(i))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(state(again), state(i)) || again.partitions != i.partitions || again.Hosted(dirA) != i.Hosted(dirA) ||
		again.Topic("a").ID != 2000 || !again.Deleted(2002) {
		t.Fatalf("state read back differs: %+v, was %+v", again, i)
	}

}
