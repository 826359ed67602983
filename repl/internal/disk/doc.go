// Package disk tracks the health of one data directory: whether it is slow, full
// or failed.
//
// Slow and full are temporary. Failure is final and keeps its first reason,
// because after a failed fsync the kernel may mark pages clean that never reached
// the disk. A disk that completes nothing for FailAfter has failed too.
package disk
