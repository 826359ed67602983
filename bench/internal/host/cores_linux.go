package host

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// allowedCPUs returns the CPUs that this process had before Separate.
var allowedCPUs = sync.OnceValues(func() (cpus []int, err error) {
	var set unix.CPUSet
	err = unix.SchedGetaffinity(0, &set)
	for cpu := 0; len(cpus) < set.Count(); cpu++ {
		if set.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	return cpus, err
})

// Separate gives half of the cores to the processes that startServer starts, and
// the rest to this process and its later children, until Rejoin. It reports
// false, having only called startServer, if the cores cannot be divided.
func Separate(startServer func()) bool {
	cpus, err := allowedCPUs()
	client, server := splitCores(cpus, coreOf)
	ok := err == nil && len(server) > 0 && pin(server) == nil
	startServer()
	if !ok || pin(client) != nil {
		Rejoin()
		return false
	}
	return true
}

// Rejoin lets this process use all of its cores again.
func Rejoin() {
	if cpus, err := allowedCPUs(); err == nil {
		pin(cpus) // fails only where Separate could not narrow them
	}
}

// splitCores halves cpus. The hardware threads of a core stay together, unless
// there is only one core.
func splitCores(cpus []int, coreOf func(cpu int) int) (client, server []int) {
	cpus = slices.Clone(cpus)
	slices.SortStableFunc(cpus, func(a, b int) int { return cmp.Compare(coreOf(a), coreOf(b)) })
	half := (len(cpus) + 1) / 2
	for at := half; at < len(cpus); at++ {
		if coreOf(cpus[at]) != coreOf(cpus[at-1]) {
			return cpus[:at], cpus[at:]
		}
	}
	return cpus[:half], cpus[half:]
}

// coreOf returns the first hardware thread of a CPU's core.
func coreOf(cpu int) int {
	siblings, _ := os.ReadFile(fmt.Sprintf("/sys/devices/system/cpu/cpu%d/topology/thread_siblings_list", cpu))
	fmt.Sscanf(string(siblings), "%d", &cpu) // without a topology, each CPU is a core
	return cpu
}

// pin has the effect of starting this process under taskset.
func pin(cpus []int) error {
	var set unix.CPUSet
	for _, cpu := range cpus {
		set.Set(cpu)
	}
	// Affinity is per thread, and one that is not yet pinned may start another.
	for pinned, more := map[int]bool{}, true; more; {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		more = false
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if err := unix.SchedSetaffinity(id, &set); err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
			more, pinned[id] = more || !pinned[id], true
		}
	}
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.SetDefaultGOMAXPROCS() // the runtime would do so itself, in the middle of the run
	}
	return nil
}
