// Package demo runs realistic workloads on a local cluster, kills a leader on
// the way, and compares every result with the expected one.
package demo
