package events

import "log/slog"

// The kinds of events. Each also has a broker.EventKind, which lists its fields.
var (
	Start              = Kind{"start", slog.LevelInfo, "started", false}
	Stop               = Kind{"stop", slog.LevelInfo, "stopping", false}
	ClockJumped        = Kind{"clock_jumped", slog.LevelWarn, "the wall clock jumped", false}
	TopicCreated       = Kind{"topic_created", slog.LevelInfo, "topic created", false}
	TopicDeleted       = Kind{"topic_deleted", slog.LevelInfo, "topic deleted", false}
	SegmentRolled      = Kind{"segment_rolled", slog.LevelInfo, "segment rolled", true}
	LogTruncated       = Kind{"log_truncated", slog.LevelWarn, "log truncated", true}
	LogTrimmed         = Kind{"log_trimmed", slog.LevelInfo, "log trimmed", true}
	PartitionOffline   = Kind{"partition_offline", slog.LevelError, "partition is offline", true}
	DamageFound        = Kind{"damage_found", slog.LevelError, "damage found", true}
	DamageSkipped      = Kind{"damage_skipped", slog.LevelError, "gave up damaged records of a coordinator", false}
	FlushLate          = Kind{"flush_late", slog.LevelWarn, "flush is late", false}
	DirectorySlow      = Kind{"directory_slow", slog.LevelWarn, "data directory is slow", false}
	DirectoryOffline   = Kind{"directory_offline", slog.LevelError, "data directory failed", false}
	DirectoryAdded     = Kind{"directory_added", slog.LevelInfo, "data directory added", false}
	ReloadFailed       = Kind{"reload_failed", slog.LevelError, "cannot apply the changed configuration", false}
	LimitReached       = Kind{"limit_reached", slog.LevelWarn, "limit reached", true}
	LimitLeft          = Kind{"limit_left", slog.LevelInfo, "back below the limit", true}
	ClientRefused      = Kind{"client_refused", slog.LevelWarn, "client refused", true}
	RetentionHeld      = Kind{"retention_held", slog.LevelWarn, "records are kept that look expired only because of downtime or a clock jump", true}
	CertificateLoaded  = Kind{"certificate_loaded", slog.LevelInfo, "certificate loaded", false}
	CertificateRefused = Kind{"certificate_refused", slog.LevelError, "cannot load the new certificate; keeping the old one", false}
	ControllerChanged  = Kind{"controller_changed", slog.LevelInfo, "controller changed", false}
	BrokerFenced       = Kind{"broker_fenced", slog.LevelWarn, "broker fenced", false}
	BrokerUnfenced     = Kind{"broker_unfenced", slog.LevelInfo, "broker in service", false}
	BrokerDemoted      = Kind{"broker_demoted", slog.LevelWarn, "broker demoted: others take over its leaderships", false}
	BrokerRestored     = Kind{"broker_restored", slog.LevelInfo, "broker may lead again", false}
	MetadataStale      = Kind{"metadata_stale", slog.LevelWarn, "no metadata from the controller; leaders without followers are suspended", false}
	MetadataCurrent    = Kind{"metadata_current", slog.LevelInfo, "in contact with the controller again", false}
	QuorumRecovered    = Kind{"quorum_recovered", slog.LevelWarn, "first start after a recovery of the quorum", false}
	SpreadStarted      = Kind{"spread_started", slog.LevelInfo, "spreading votes or replicas over racks", true}
	HealStarted        = Kind{"heal_started", slog.LevelWarn, "replacing a broker that is gone", true}
	LevelRaised        = Kind{"level_raised", slog.LevelInfo, "feature level raised", false}
	LeaderChanged      = Kind{"leader_changed", slog.LevelInfo, "leader changed", true}
	ISRChanged         = Kind{"isr_changed", slog.LevelInfo, "in-sync replicas changed", true}
	PossibleLoss       = Kind{"possible_loss", slog.LevelError, "elected a leader that may lack committed records", true}
	ReplicaTruncated   = Kind{"replica_truncated", slog.LevelWarn, "replica truncated to its leader's log", true}
	RecordsQuarantined = Kind{"records_quarantined", slog.LevelWarn, "lost records kept in quarantine", true}
	ReplicaRepaired    = Kind{"replica_repaired", slog.LevelInfo, "replica repaired from another broker", true}
	ReplicationFailed  = Kind{"replication_failed", slog.LevelWarn, "replication failed", true}
	CompactionFailed   = Kind{"compaction_failed", slog.LevelError, "compaction failed", true}
	SegmentUnreadable  = Kind{"segment_unreadable", slog.LevelError, "cannot open a segment", true}
	TierFailed         = Kind{"tier_failed", slog.LevelError, "tiered storage failed", true}
	TierRecovered      = Kind{"tier_recovered", slog.LevelInfo, "tiered storage works again", true}
	TxnTimedOut        = Kind{"txn_timed_out", slog.LevelWarn, "transaction aborted by its time-out", true}
	TxnResolved        = Kind{"txn_resolved", slog.LevelError, "ended a transaction whose marker was lost", true}
	DelaysDropped      = Kind{"delays_dropped", slog.LevelWarn, "discarded the delayed records of a deleted topic", true}
	DelaysQuarantined  = Kind{"delays_quarantined", slog.LevelWarn, "a failback set aside delayed records of the old source", true}
	DelaysLost         = Kind{"delays_lost", slog.LevelError, "a partition has lost delayed records after their delivery", true}
	GroupRebalanced    = Kind{"group_rebalanced", slog.LevelInfo, "group rebalanced", true}
	GroupExpired       = Kind{"group_expired", slog.LevelWarn, "unused group deleted with its offsets", true}
	OffsetRewound      = Kind{"offset_rewound", slog.LevelWarn, "a stored offset has returned to the first lost record", true}
	BackupDone         = Kind{"backup_done", slog.LevelInfo, "backup job finished", false}
	BackupFailed       = Kind{"backup_failed", slog.LevelError, "backup job failed or was cancelled", false}
	MirrorFailed       = Kind{"mirror_failed", slog.LevelError, "mirror stopped", false}
	MirrorOvertaken    = Kind{"mirror_overtaken", slog.LevelError, "a mirror has skipped records that its source deleted, or that cannot be stored", true}
	MirrorRewound      = Kind{"mirror_rewound", slog.LevelWarn, "a mirror has quarantined records that its source lost", true}
	MirrorPromoted     = Kind{"mirror_promoted", slog.LevelWarn, "mirror promoted", false}
)
