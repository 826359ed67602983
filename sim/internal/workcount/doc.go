// Package workcount tests that idle topics and groups cost a broker nothing.
//
// It builds the simulator with coverage counters, runs one workload on a small and on a
// large cluster, and compares how often each block of statements has run. So it needs no
// list of services, and no clock. Loops inside the standard library are not counted.
package workcount
