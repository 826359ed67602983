// Package compactor schedules and throttles log compaction on one broker. Every
// replica compacts its own log; package storage decides what a pass removes.
package compactor
