package metrics

import (
	"math"
	"testing"
)

func TestFieldAfter(t *testing.T) {
	f := func(name string, want float64) {
		t.Helper()
		got := fieldAfter([]byte("MemTotal:       8151152 kB\nDirty:               136 kB\nWriteback: x kB\nHuge:\n"), name)
		if got != want && !(math.IsNaN(got) && math.IsNaN(want)) {
			t.Fatalf("%s is %v, want %v", name, got, want)
		}
	}

	f("Dirty:", 136)
	f("MemTotal:", 8151152)
	f("Writeback:", math.NaN())
	f("Huge:", math.NaN())
	f("Free:", math.NaN())
}

func TestInProgress(t *testing.T) {
	const stats = "   8       0 sda 3 0 1 2 4 5 6 7 9 10 11 0\n   8       1 sda1 3 0 1 2 4 5 6 7 12 10 11 0\n 259  65536 nvme 1 2\n"
	f := func(n uint64, want float64) {
		t.Helper()
		got := inProgress(stats, device(n))
		if got != want && !(math.IsNaN(got) && math.IsNaN(want)) {
			t.Fatalf("device %v has %v, want %v", device(n), got, want)
		}
	}

	f(0x800, 9)
	f(0x801, 12)
	f(0x802, math.NaN())
	f(259<<8|65536<<12, math.NaN()) // its line is cut
	if d := device(0x0000_1000_3ab0_07cd); d != [2]string{"4103", "240589"} {
		t.Fatalf("%v", d)
	}
}
