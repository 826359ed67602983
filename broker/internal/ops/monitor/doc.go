// Package monitor watches a node while it serves: its disks, its contact with the
// cluster, its load and its readiness.
//
// Each Check belongs to one periodic task. Everything else only reads, waits for no
// disk, and may be called from any goroutine. An event marks a change, so a lasting
// fault is reported once.
package monitor
