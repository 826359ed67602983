package host

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestSplitCores(t *testing.T) {
	f := func(cores int, want string, cpus ...int) {
		t.Helper()
		if got := fmt.Sprint(splitCores(cpus, func(cpu int) int { return cpu % cores })); got != want {
			t.Errorf("CPUs %v on %d cores: %s, want %s", cpus, cores, got, want)
		}
	}
	f(1, "[0] []", 0)
	f(1, "[0] [1]", 0, 1)
	f(8, "[2 5] [7]", 2, 5, 7)
	f(2, "[0 2] [1 3]", 0, 1, 2, 3)
	f(3, "[0 3 1 4] [2 5]", 0, 1, 2, 3, 4, 5)
}

func TestSeparate(t *testing.T) {
	var before, server, client, after unix.CPUSet
	unix.SchedGetaffinity(0, &before)
	separate := Separate(func() { unix.SchedGetaffinity(0, &server) })
	unix.SchedGetaffinity(0, &client)
	Rejoin()
	unix.SchedGetaffinity(0, &after)
	if after != before || separate != (runtime.NumCPU() > 1) {
		t.Fatalf("separate: %v; CPUs %x became %x", separate, before, after)
	}
	for i := range before {
		if separate && server[i]^client[i] != before[i] {
			t.Fatalf("server %x and client %x do not divide %x", server, client, before)
		}
	}
}

func TestPauseIsNeverShort(t *testing.T) {
	for _, d := range []time.Duration{-1, 0, 1, 200 * time.Microsecond, 6 * time.Millisecond} {
		began := time.Now()
		if Pause(t.Context(), d); time.Since(began) < d {
			t.Errorf("a pause of %v took %v", d, time.Since(began))
		}
	}
}
