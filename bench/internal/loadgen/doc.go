// Package loadgen puts a load of producers and consumers on a cluster, and measures its
// throughput, latency and cost. It serves the plain workloads, such as `bench produce`, and
// the benchmarks of packages scored and suite build on it.
package loadgen
