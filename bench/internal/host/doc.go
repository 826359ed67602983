// Package host wraps the operating system calls that local clusters and
// benchmarks need. Outside Linux, measurements return errors.ErrUnsupported.
package host
