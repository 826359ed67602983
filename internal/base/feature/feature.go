// Package feature names what each feature level above MinLevel brings. A constant is the level from which
// a cluster may use that change:
//
//	if image.Level() >= feature.SafeQueueDefaults {
//
// Whatever the last release cannot read, on disk, in an object store or between brokers, gets a
// constant at a level that no release has. A released value never changes. Topic settings
// have their levels in the tables of coord/settings.go.
package feature

// This build runs at the levels from MinLevel to MaxLevel. It reads the data of all levels
// from 1; package migrate raises it to MinLevel.
const (
	MinLevel = 6
	MaxLevel = 7
)

// Level 7.
const (
	// A file in a partition's folder voids its earlier entries in the journal. An older build would replay them.
	JournalFences = 7

	// Several rounds of the journal are written at once. An older build would take a gap among them for damage.
	OverlappingRounds = 7

	// Topics default to flush=sync, refuse records from the future, roll segments in step with their
	// retention, and keep what groups have not read. Every replica must derive the same configuration.
	SafeTopicDefaults = 7

	// A topic records at its creation whether a user chose its replicas. If not, it gets more as brokers join.
	GrowingReplicas = 7

	// The metadata and backups remember that every broker requires logins. An older build would start without them.
	RequiredLogins = 7

	// A broker without the setting auth refuses to serve other hosts.
	WrittenAuth = 7

	// By default a new queue starts at the oldest record, and every queue delivers only committed ones.
	SafeQueueDefaults = 7

	// A queue can have a filter. An older leader would deliver every record.
	QueueFilters = 7

	// A topic can have dedup.header. An older leader would store repeats.
	Deduplication = 7

	// Single records can be erased. An older broker would keep them, and might send them to the others again.
	Erasures = 7
)
