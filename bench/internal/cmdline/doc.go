// Package cmdline parses the benchmarks' flags, and declares their errors of usage.
package cmdline
