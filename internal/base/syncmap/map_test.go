package syncmap

import (
	"sync"
	"testing"
)

func TestFirstUsesShareOneMap(t *testing.T) {
	for range 200 {
		var m Map
		var writers sync.WaitGroup
		for key := range 4 {
			writers.Go(func() { m.Store(key, key) })
		}
		writers.Wait()
		for key := range 4 {
			if got, _ := m.Load(key); got != key {
				t.Fatalf("key %d has %v", key, got)
			}
		}
	}
}

func TestLoadAllocatesNothing(t *testing.T) {
	var m Map
	key := uint64(1) << 40
	if got := testing.AllocsPerRun(100, func() { key++; m.Load(key) }); got != 0 {
		t.Errorf("got %v allocations", got)
	}
}
