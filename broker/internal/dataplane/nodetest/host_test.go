package nodetest

import (
	"testing"
	"time"
)

func TestWaitLetsOnlyTheNeededTimePass(t *testing.T) {
	h := New(t)
	h.Must(h.Wait(func(done func(error)) { h.Node.After(3*time.Second, func() { done(nil) }) }))
	if h.Now().Mono != 3*time.Second {
		t.Fatalf("%v have passed", h.Now().Mono)
	}
}

func TestFindPointsAtTheText(t *testing.T) {
	h := New(t)
	p := h.Create("t")
	h.Append(p, "k=needle")
	name, position := h.Find(p.Dir().Path(), "needle")
	if h.Must(h.FS.FlipBit(name, position, 5)); h.Stored("needle") || !h.Stored("Needle") {
		t.Fatalf("byte %d of %s is not its first letter", position, name)
	}
}
