// Package suite relates measurements to each other: workloads to the machine's baselines,
// one run to another, and measured costs to a planned cluster. All but the comparison
// of runs needs Linux.
package suite
