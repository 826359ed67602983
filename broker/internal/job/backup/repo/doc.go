// Package repo is the stored format of backups. A repository holds immutable objects:
//
//	backups/<id>/started         written first and deleted last
//	backups/<id>/plan-<n>        a cut, with the chunks that it takes from its parent
//	backups/<id>/manifest-<n>    the same with all chunks; the highest n counts
//	backups/<id>/kept            exempts it from the schedule's retention
//	erasures/<series>/<erasure>-<writer>-<through>    the positions that a restore leaves out
//	owners/<series>/….fence      shuts out the old voters of a recovered cluster
//	records/<id>/<topic id>-<partition>/<base>-<end>-<lineage>-<epoch>-<size>-<crc>-<partial>[-<kind>]
//
// The names of an encrypted backup's objects end in the id of its key; see package objstore.
// It shares encrypted chunks of any key, and no plain ones.
//
// A chunk holds batches as the log does, and its key describes it, so a listing shows
// how far an upload has come. An id names its series: the backups of one cluster.
//
// A backup uses only its own chunks and those of one complete backup of its series.
// So a chunk that no manifest names while no backup runs is never needed again, and
// may be deleted at any later time.
//
// An erasure concerns the backups of its series up to the id <through>, and is deleted after the last of
// them. Until it is finished, <through> is "open", and that object alone is replaced as the erasure grows.
//
// Nothing read from a repository is trusted. Keys are built from checked numbers and ids.
package repo
