// Package checkpoint keeps, for each mirror, a consistent state of the source to which a forced promotion can return.
//
// It runs on the leader of @mirrors. A Checkpointer polls the source for cuts (package cut), copies their
// delayed records (pages.go), and stores the newest cut that the copy has reached as the base (package standby).
// It then commits the base's group offsets (offsets.go). While the source is idle it only renews the base's time.
// While a topic lags or is offline, those that nothing ties to it go ahead of the base.
//
// A promotion recovers the logs, offsets and delayed records to the base (recovery.go).
// Until then no broker compacts, uploads or trims a copy beyond it; see fetch.Bounds. Topics that
// fill a disk for that reason leave the base (bounds.go). A trim also waits until the base's offsets are committed.
package checkpoint
