package broker

import "log/slog"

// An EventKind says what happened.
type EventKind uint8

// What happens to a broker, with the fields that come with it.
const (
	EventStart              EventKind = iota + 1 // version, clean, topics, partitions, took
	EventStop                                    // why
	EventClockJumped                             // by
	EventTopicCreated                            // topic, id, partitions
	EventTopicDeleted                            // topic, id, partitions
	EventSegmentRolled                           // topic, part, offset: the first of the new segment
	EventLogTrimmed                              // topic, part, from, to: the offsets dropped at its beginning, to exclusive
	EventLogTruncated                            // topic, part, offset, bytes: cut off behind its end by a start, and err, why
	EventPartitionOffline                        // topic, part, err
	EventDamageFound                             // topic, part, from, to: offsets, to exclusive
	EventFlushLate                               // dir, took
	EventDirectorySlow                           // dir, why
	EventDirectoryOffline                        // dir, err
	EventLimitReached                            // limit, and what it met
	EventLimitLeft                               // limit: there is room again
	EventClientRefused                           // reason, remote, and what was asked for
	EventRetentionHeld                           // topic, part, bytes: kept though old by a clock that jumped
	EventCertificateLoaded                       // cert, expires
	EventCertificateRefused                      // err: the old one stays
	EventControllerChanged                       // node
	EventBrokerFenced                            // node, epoch
	EventBrokerUnfenced                          // node, epoch
	EventLevelRaised                             // feature_level
	EventLeaderChanged                           // topic, part, from, to (-1: none), epoch
	EventISRChanged                              // topic, part, from, to
	EventPossibleLoss                            // topic, part, epoch, offset: from which records may be lost
	EventReplicaTruncated                        // topic, part, epoch, from, to (exclusive)
	EventReplicaRepaired                         // topic, part, epoch, from, to (exclusive)
	EventReplicationFailed                       // topic, part, epoch, err
	EventTxnTimedOut                             // txn, timeout
	EventTxnResolved                             // topic, part, offset (not in a coordinator), committed, known: whether the coordinator knew the outcome
	EventDelaysDropped                           // id (of the topic), part, records
	EventDelaysLost                              // id (of the topic), part
	EventCompactionFailed                        // topic, part, err
	EventSegmentUnreadable                       // topic, part, err
	EventTierFailed                              // err, and topic and part if one is concerned
	EventTierRecovered                           // topic, part
	EventGroupRebalanced                         // group, cause, members, generation, took
	EventGroupExpired                            // group
	EventMirrorFailed                            // mirror, err
	EventMirrorPromoted                          // mirror
	EventBrokerDemoted                           // node, reason
	EventBrokerRestored                          // node
	EventMetadataStale                           // offset: of this broker's metadata
	EventMetadataCurrent                         // offset
	EventDamageSkipped                           // topic, part, from, to (exclusive)
	endOfKinds
)

// kinds has a row of events.Kind for each EventKind.
var kinds = [endOfKinds]struct {
	Name      string
	Level     slog.Level
	Message   string
	Throttled bool
}{
	EventStart:              {"start", slog.LevelInfo, "started", false},
	EventStop:               {"stop", slog.LevelInfo, "stopping", false},
	EventClockJumped:        {"clock_jumped", slog.LevelWarn, "the wall clock jumped", false},
	EventTopicCreated:       {"topic_created", slog.LevelInfo, "topic created", false},
	EventTopicDeleted:       {"topic_deleted", slog.LevelInfo, "topic deleted", false},
	EventSegmentRolled:      {"segment_rolled", slog.LevelInfo, "segment rolled", true},
	EventLogTruncated:       {"log_truncated", slog.LevelWarn, "log truncated", true},
	EventLogTrimmed:         {"log_trimmed", slog.LevelInfo, "log trimmed", true},
	EventPartitionOffline:   {"partition_offline", slog.LevelError, "partition is offline", true},
	EventDamageFound:        {"damage_found", slog.LevelError, "damage found", true},
	EventDamageSkipped:      {"damage_skipped", slog.LevelError, "gave up damaged records of a coordinator", false},
	EventFlushLate:          {"flush_late", slog.LevelWarn, "flush is late", false},
	EventDirectorySlow:      {"directory_slow", slog.LevelWarn, "data directory is slow", false},
	EventDirectoryOffline:   {"directory_offline", slog.LevelError, "data directory failed", false},
	EventLimitReached:       {"limit_reached", slog.LevelWarn, "limit reached", true},
	EventLimitLeft:          {"limit_left", slog.LevelInfo, "back below the limit", true},
	EventClientRefused:      {"client_refused", slog.LevelWarn, "client refused", true},
	EventRetentionHeld:      {"retention_held", slog.LevelWarn, "retention paused: after a clock jump, more than half of the partition appears expired", true},
	EventCertificateLoaded:  {"certificate_loaded", slog.LevelInfo, "certificate loaded", false},
	EventCertificateRefused: {"certificate_refused", slog.LevelError, "cannot load the new certificate; keeping the old one", false},
	EventControllerChanged:  {"controller_changed", slog.LevelInfo, "controller changed", false},
	EventBrokerFenced:       {"broker_fenced", slog.LevelWarn, "broker fenced", false},
	EventBrokerUnfenced:     {"broker_unfenced", slog.LevelInfo, "broker in service", false},
	EventBrokerDemoted:      {"broker_demoted", slog.LevelWarn, "broker demoted: others take over its leaderships", false},
	EventBrokerRestored:     {"broker_restored", slog.LevelInfo, "broker may lead again", false},
	EventMetadataStale:      {"metadata_stale", slog.LevelWarn, "no metadata from the controller; leaders without followers are suspended", false},
	EventMetadataCurrent:    {"metadata_current", slog.LevelInfo, "in contact with the controller again", false},
	EventLevelRaised:        {"level_raised", slog.LevelInfo, "feature level raised", false},
	EventLeaderChanged:      {"leader_changed", slog.LevelInfo, "leader changed", true},
	EventISRChanged:         {"isr_changed", slog.LevelInfo, "in-sync replicas changed", true},
	EventPossibleLoss:       {"possible_loss", slog.LevelError, "elected a leader that may lack committed records", true},
	EventReplicaTruncated:   {"replica_truncated", slog.LevelWarn, "replica truncated to its leader's log", true},
	EventReplicaRepaired:    {"replica_repaired", slog.LevelInfo, "replica repaired from another broker", true},
	EventReplicationFailed:  {"replication_failed", slog.LevelWarn, "replication failed", true},
	EventCompactionFailed:   {"compaction_failed", slog.LevelError, "compaction failed", true},
	EventSegmentUnreadable:  {"segment_unreadable", slog.LevelError, "cannot open a segment", true},
	EventTierFailed:         {"tier_failed", slog.LevelError, "tiered storage failed", true},
	EventTierRecovered:      {"tier_recovered", slog.LevelInfo, "tiered storage works again", true},
	EventTxnTimedOut:        {"txn_timed_out", slog.LevelWarn, "transaction aborted by its time-out", true},
	EventTxnResolved:        {"txn_resolved", slog.LevelError, "ended a transaction whose marker was lost", true},
	EventDelaysDropped:      {"delays_dropped", slog.LevelWarn, "discarded the delayed records of a deleted topic", true},
	EventDelaysLost:         {"delays_lost", slog.LevelError, "a partition has lost delayed records after their delivery", true},
	EventGroupRebalanced:    {"group_rebalanced", slog.LevelInfo, "group rebalanced", true},
	EventGroupExpired:       {"group_expired", slog.LevelWarn, "unused group deleted with its offsets", true},
	EventMirrorFailed:       {"mirror_failed", slog.LevelError, "mirror stopped", false},
	EventMirrorPromoted:     {"mirror_promoted", slog.LevelWarn, "mirror promoted", false},
}

// String returns the name used in /events.
func (k EventKind) String() string { return kinds[k].Name }

// event records something that an operator may act on, in /events and in the
// log. It never blocks.
func (b *Broker) event(kind EventKind, fields ...slog.Attr) {
	b.events.Add(kinds[kind], fields, b.time())
	if b.env.Manual {
		b.events.Log(b.log)
	}
}
