// Package backup copies a serving cluster to an object store, and restores it.
//
// The metadata holds at most one job (state.go). The controller drives it (driver.go),
// and the leaders of the partitions move the records (worker.go). Neither keeps anything
// that a successor needs: the store shows what is uploaded, and the logs what is restored.
// Each turn of the driver and each transfer is a coroutine; see package task.
//
// A backup is a prefix of every log, including those of the group and delay
// coordinators. cut.go chooses the prefixes so that they are consistent. Until they are
// uploaded, compaction, retention and trims wait (pins.go). An upload that finds its
// prefix changed all the same asks for a new cut, which reuses what it can.
// A mirror's copies end at that mirror's cut (copies.go, restore_offsets.go, restore_delays.go).
//
// A restore appends the same batches, with their offsets, leader epochs and producers, to
// topics that clients cannot use yet. The coordinators then load their logs as after a
// failover. The transaction coordinator starts empty, so whatever was open is aborted.
//
// The controller stores each erasure in every location that has backups of the cluster's topics (locations.go,
// archiver.go). A backup that began before the erasure was finished is thinned when it is restored
// (restore_erasures.go). A later one shares no chunk with the records (erasures.go).
package backup
