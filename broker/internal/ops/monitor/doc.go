// Package monitor watches a node while it serves: its disks, its contact with the
// cluster, its load and its readiness. A Reporter describes it for the console.
//
// Each Check belongs to one periodic task. Everything else only reads and may be called
// from any goroutine; only Overview waits for a disk. An event marks a change, so a
// lasting fault is reported once.
package monitor
