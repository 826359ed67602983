package main

import (
	"context"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/teralog/teralog/bench/peers/measure"
)

// allCPUs are those that this process was started on; none if that is unknown.
var allCPUs = func() (cpus []string) {
	var set unix.CPUSet
	unix.SchedGetaffinity(0, &set)
	for cpu := 0; len(cpus) < set.Count(); cpu++ {
		if set.IsSet(cpu) {
			cpus = append(cpus, strconv.Itoa(cpu))
		}
	}
	return cpus
}()

// divideCPUs gives a single server half of the machine. Three share all of it with the client.
func divideCPUs(l load) (server, client []string) {
	if half := len(allCPUs) / 2; half > 0 && !l.replicated {
		return allCPUs[half:], allCPUs[:half]
	}
	return allCPUs, allCPUs
}

// pin confines this process and its later children to cpus.
func pin(ctx context.Context, cpus []string) error {
	_, _, err := measure.Drive(ctx, "taskset", "-a", "-p", "-c", strings.Join(cpus, ","), strconv.Itoa(os.Getpid()))
	return err
}
