package broker

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestPriorityShedding(t *testing.T) {
	r := newRig(t)
	topics := map[string]wire.TopicID{}
	for _, priority := range []string{"low", "normal", "high"} {
		topics[priority] = r.create(priority, 1, wire.Setting{Key: "priority", Value: priority})
		r.write(topics[priority], 0, "v")
	}
	f := func(percent int64, priority string, want wire.Code) {
		t.Helper()
		memory, id := r.b.data.Memory, topics[priority]
		held := memory.Max() / 100 * percent
		if !memory.TryTake(held) {
			t.Fatal("the memory budget is in use")
		}
		defer memory.Give(held)
		r.pass(10 * time.Millisecond)
		write, read := r.send(batchOf(t, wire.BuilderOptions{Topic: id}, "v"))[0].Code, r.read(fetchOf(id, 0, 0))[0].Code
		if write != want || read != want {
			t.Errorf("%s at %d %% load: write %v, read %v, want %v", priority, percent, write, read, want)
		}
	}
	f(45, "low", wire.CodeOK)
	f(55, "low", wire.CodeBusy)
	f(80, "normal", wire.CodeOK)
	f(90, "normal", wire.CodeBusy)
	f(90, "high", wire.CodeOK)
	r.pass(time.Minute) // without high-priority traffic
	f(90, "normal", wire.CodeOK)
	f(90, "low", wire.CodeBusy)
	f(0, "low", wire.CodeOK)
	if got := r.readAll(topics["low"], 0); len(got) != 3 {
		t.Errorf("%d records are stored, want the 3 accepted", len(got))
	}
}
