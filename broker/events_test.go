package broker

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestKinds(t *testing.T) {
	seen := map[string]bool{}
	for k := EventStart; k < endOfKinds; k++ {
		if row := kinds[k]; row.Name == "" || row.Message == "" || seen[row.Name] {
			t.Errorf("kind %d: %+v", k, row)
		}
		seen[k.String()] = true
	}
}

// TestWhatIsNoted makes and deletes a topic.
func TestWhatIsNoted(t *testing.T) {
	r := newRig(t)
	f := func(want ...string) {
		t.Helper()
		got, _, _ := r.b.events.After(0, events.Capacity)
		if len(got) != len(want) {
			t.Fatalf("%d events, want %d: %v", len(got), len(want), got)
		}
		for i := range want {
			if !strings.Contains(got[i].JSON, want[i]) {
				t.Errorf("%s does not say %s", got[i].JSON, want[i])
			}
		}
	}

	start := `"kind":"start","fields":{"version":`
	f(start)
	id := r.create("t", 2)
	made := `"kind":"topic_created","fields":{"topic":"t","id":"` + fmt.Sprint(id) + `","partitions":2}`
	f(start, made)
	r.b.node.Reconciler().Wake() // again: nothing new
	f(start, made)
	r.write(id, 0, "a")
	r.write(id, 0, "b")
	r.begin(&wire.TrimRequest{Topic: id, Before: 1}, new(wire.TrimResponse))
	r.pass(5 * time.Second) // until a recovery point has it
	trimmed := `"kind":"log_trimmed","fields":{"topic":"t","part":0,"from":0,"to":1}`
	f(start, made, trimmed)
	r.delete(id)
	f(start, made, trimmed, `"kind":"topic_deleted","fields":{"topic":"t","id":"`+fmt.Sprint(id)+`","partitions":2}`)
}

// lines returns the lines of the events that a broker has.
func lines(b *Broker) (all []string) {
	for since := uint64(0); ; {
		found, _, wake := b.events.After(since, events.Capacity)
		if wake != nil {
			return all
		}
		for _, v := range found {
			all = append(all, v.JSON)
			since = v.Seq
		}
	}
}

// TestEventsOverRestart stops a broker and starts it again, on a disk that does
// not answer where the events are, then.
func TestEventsOverRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, network := vfs.NewMemFS(1), rpc.NewMemNet()
		life := func(n int) []string {
			l := run(t, single(fs, "data", network))
			c := dial(t, network, "broker:1")
			defer c.Close()
			createOn(t, c, fmt.Sprintf("topic%d", n), 1)
			all := lines(l.b)
			if err := l.stop(); err != nil {
				t.Fatal(err)
			}
			return all
		}
		life(1)
		heal := make(chan struct{})
		fs.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, events.FileName) {
				<-heal
			}
			return nil
		})
		all := life(2)
		want := []string{`"start"`, `"topic_created","fields":{"topic":"topic1"`, `"stop"`, `"start"`, `"topic_created","fields":{"topic":"topic2"`}
		if len(all) != len(want) {
			t.Fatalf("%d events: %v", len(all), all)
		}
		for i := range want {
			if !strings.HasPrefix(all[i], fmt.Sprintf(`{"seq":%d,`, i+1)) || !strings.Contains(all[i], `"kind":`+want[i]) {
				t.Errorf("event %d is %s, want %s", i+1, all[i], want[i])
			}
		}
		close(heal)
	})
}
