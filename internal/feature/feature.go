// Package feature names what each feature level brings. A constant is the level from which
// a cluster may use that change:
//
//	if image.Level() >= feature.ShareGroups {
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

// Level 2.
const (
	// Brokers register, and partitions have replicas, an ISR and leader epochs. The metadata log
	// and its snapshots take every kind of record, and a data directory lists its partitions.
	Replication = 2

	// Topics and the cluster can be changed after their creation, also from a cluster file.
	Administration = 2

	// Internal topics hold groups, transactions and delayed records.
	Coordinators = 2

	// Compaction and repair replace segments through swap files, which recovery completes.
	SegmentRewrites = 2

	// The metadata points to segments in an object store.
	TieredStorage = 2

	// Topics can be copies of another cluster's.
	Mirrors = 2

	// The metadata holds users, ACLs and quotas, and @audit holds the trail.
	AccessControl = 2

	// The Kafka listener serves, so logs may hold batches in Kafka's codecs.
	KafkaListener = 2
)

// Level 3.
const (
	// A broker that is demoted for a broken link or disk stays out of ISRs.
	Demotions = 3

	// A cluster that has lost its quorum continues in a new generation.
	QuorumRecovery = 3

	// A running broker registers further data directories.
	AddedDirs = 3

	// An operator can give up records that no replica has.
	SkipDamage = 3

	// The command that creates partitions can name their replicas.
	ManualPlacement = 3

	// Topics inherit settings from the cluster.
	TopicDefaults = 3

	// Topics keep those of Kafka's settings that have no effect here.
	KafkaSettings = 3

	// The metadata overrides settings of brokers.
	ClusterSettings = 3

	// A leader refers consumers to a replica in their rack.
	FollowerReads = 3

	// Trimmed records are erased from files and from the object store.
	Purges = 3

	// Brokers take backups, and the controller imports their topics.
	Backups = 3

	// @groups holds the members of Kafka's consumer protocol.
	ConsumerProtocol = 3

	// The metadata holds settings for each group.
	GroupSettings = 3

	// Rights on retry and dead-letter topics follow from the group that owns them.
	HandlerRights = 3

	// Partitions join a Kafka transaction without being declared.
	TransactionsV2 = 3

	// Staged offsets and delayed records that get no marker are resolved by asking for the outcome.
	StagedSweep = 3

	// A promotion freezes pending delayed records and moves them to the new source.
	DelayMoves = 3

	// A copy keeps the order of keys across added partitions.
	MirroredGrowth = 3

	// A mirror can copy from Kafka, and a copy can override any setting of its source.
	KafkaMirrors = 3

	// Quotas can name a client id.
	ClientQuotas = 3

	// ACLs have the operation alter-only. An older broker would ignore such a rule.
	AlterOnlyACLs = 3

	// Brokers serve each other's HTTP requests, for actions and for the console's overviews.
	Relay = 3
)

// Level 4.
const (
	// Small flushes go to a journal for each directory, which an older build would ignore.
	Journal = 4

	// A recovery point may lie beyond its index entries. An older build would leave a gap in the index.
	RecoveryProgress = 4

	// A file names the newest segment of a sync replica. An older build would not remove it when it truncates.
	NewestMarker = 4

	// After an unclean stop a replica is unverified until the logs have been compared, and
	// a follower disputes a leader that lacks committed records.
	StaleCopies = 4

	// A leader lets its followers catch up before a planned transfer.
	DrainedTransfers = 4

	// A partition remembers the leaders that gave up because their log failed.
	ResignedLeaders = 4

	// Heartbeats carry delays, by which the controller demotes a slow broker.
	SlowBrokers = 4

	// Commits can require several racks, votes and replicas spread over them, and the
	// controller picks one side of a broken link between two sites.
	Racks = 4

	// Group offsets carry a leader epoch, and return to the point of a loss or a failback.
	OffsetRewinds = 4

	// Offsets carry the state of work queues, and groups have share settings.
	ShareGroups = 4

	// Leaders and coordinators exchange the backlog of the groups in backlog.groups.
	Backlogs = 4

	// A delay shard claims a partition of a delay topic, so that delay.target can change safely.
	DelayClaims = 4

	// The console searches by key index, and looks up delayed records on other brokers.
	Lookups = 4

	// Topics keep the settings without effect that are new in Kafka 4.4.
	Kafka44Settings = 4

	// Relayed requests use the versions that came with this level. They have no handshake.
	RelayedVersions = 4

	// ACLs can name roles. An older broker would take them for users.
	Roles = 4

	// Clients and mirrors log in with tokens, and the metadata holds the provider's keys.
	Tokens = 4

	// Tenants have a limit of stored bytes, for which brokers exchange sizes.
	StorageQuotas = 4

	// The audit trail can be tiered, and its heads go to the object store.
	AuditArchive = 4

	// With a key file, objects in a store and the secrets of mirrors are encrypted.
	Encryption = 4

	// Backups have format 2, with roles, the origins of dead letters and skipped damage.
	BackupFormat2 = 4

	// A restore locks and clears the coordinators, so a cluster that was used can take it.
	RepeatedRestores = 4

	// After a quorum recovery, any topic may turn out to have objects in the store.
	ArchiveChecks = 4

	// Mirrors keep consistent cuts in @mirrors, and a forced promotion returns to one.
	MirrorCuts = 4

	// Mirrors copy users, ACLs, quotas and group settings from Teralog.
	MirroredAccess = 4

	// A failback seals the old source, waits for its transactions, and sets tiered records aside.
	SealedFailback = 4

	// A copy of Kafka can leave out a record, and is checked for missed tombstones.
	KafkaCopyChecks = 4
)

// Level 5.
const (
	// Share states, backlogs, sizes and final partitions travel between brokers as messages
	// of their own, instead of as JSON in a Manage request.
	PeerMessages = 5

	// Idle links between non-voters carry no heartbeats and are left out of delay reports. Idle replica fetches wait longer.
	RestingLinks = 5

	// A replica that missed the election of an unverified leader, and has more records, has it repeated.
	// That stores nothing new, so it is enough that the controller's build supports the level.
	RepeatedElections = 5

	// Brokers ask each other which topics have changed, instead of measuring the idle ones again.
	ChangeFeed = 5

	// A mirror's cuts are taken, stored and applied by their changes, and may take several appends.
	LargeCuts = 5

	// A backup ends a mirror's copies at its cut, and has that cut's group offsets.
	StandbyBackups = 5

	// Transaction coordinators record which topics their commits tie together, and a standby's topics advance apart.
	PartialCuts = 5

	// A transaction's records are flushed once, before its commit is decided, instead of before each acknowledgement.
	DeferredTxnFlush = 5

	// A standby returns to its source after a drill, and quarantines a tail that the source has lost.
	MirrorRewinds = 5

	// A delayed record is cancelled by a mark beside its page, also by key, in a transaction and through a delay topic.
	DelayCancellations = 5

	// A delay shard claims the partition for bad records too, since that can outlive its delay topic.
	InvalidClaims = 5

	// Every leader serves the workers of a queue in the native protocol.
	NativeQueues = 5

	// Queues have share.order=strict and unlimited deliveries. Their states have an extension, whose
	// table of parked keys is a record of its own in @groups. Topics list them in backlog.queues.
	StrictQueues = 5

	// Users and roles have names outside ASCII. An older broker could not read such a topic's owner.
	UnicodeNames = 5

	// An identity holds over 4 KiB of roles. An older broker could not move its delayed records.
	ManyRoles = 5

	// A role gives its members a tenant, and the metadata keeps that role for the owners of topics.
	RoleTenants = 5

	// Audit events wait in files of the data directory, with copies on other brokers, until they are committed.
	AuditSpool = 5
)

// Level 6.
const (
	// The files of audit events end in padding, and with audit.flush=ahead they hold notices with offsets.
	AuditNotices = 6

	// A relayed DescribeCluster asks for the Kafka listeners. They need no level themselves: any build stores their names.
	RelayedListeners = 6

	// Replicas that have only fallen behind catch up in a fetch session of their own, which no move throttles.
	UnthrottledCatchUp = 6

	// Leaders apply compression.type. An older leader would refuse the retry of a batch that was compressed.
	LeaderCompression = 6

	// Distant records of a delay topic are taken in batches. An older broker would delete the topic while a batch waits.
	DelayBatches = 6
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
)
