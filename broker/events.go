package broker

import (
	"github.com/teralog/teralog/broker/internal/base/events"
)

// An EventKind says what happened.
type EventKind uint8

// The kinds of events. Each comment lists the fields, and is copied into docs/reference/events.md.
const (
	EventStart              EventKind = iota + 1 // version, clean, topics, partitions, took
	EventStop                                    // why
	EventClockJumped                             // by
	EventTopicCreated                            // topic, id, partitions
	EventTopicDeleted                            // topic, id, partitions
	EventSegmentRolled                           // topic, part, offset (the first of the new segment)
	EventLogTrimmed                              // topic, part, from, to (exclusive)
	EventLogTruncated                            // topic, part, offset, bytes (cut off by recovery), err
	EventPartitionOffline                        // topic, part, err
	EventDamageFound                             // topic, part, from, to (exclusive)
	EventFlushLate                               // dir, took
	EventDirectorySlow                           // dir, why
	EventDirectoryOffline                        // dir, err
	EventLimitReached                            // limit, and details of the refused request
	EventLimitLeft                               // limit
	EventClientRefused                           // reason, remote, and details of the request
	EventRetentionHeld                           // topic, part, bytes
	EventCertificateLoaded                       // cert, expires
	EventCertificateRefused                      // err
	EventControllerChanged                       // node
	EventBrokerFenced                            // node, epoch, reason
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
	EventBrokerDemoted                           // node, reason, evidence
	EventBrokerRestored                          // node
	EventMetadataStale                           // offset: of this broker's metadata
	EventMetadataCurrent                         // offset
	EventDamageSkipped                           // topic, part, from, to (exclusive)
	EventQuorumRecovered                         // node: on which the recovery ran
	EventHealStarted                             // node (that is gone), and replicas or voters
	EventDirectoryAdded                          // dir
	EventReloadFailed                            // err
	EventBackupDone                              // action, backup, warning
	EventBackupFailed                            // action, backup, err
	EventMirrorOvertaken                         // mirror, err
	EventRecordsQuarantined                      // topic, part, dir; from and to (exclusive) unless it is a whole replica
	EventOffsetRewound                           // group (not for a delay topic), topic, part, from, to
	EventDelaysQuarantined                       // id (of the topic), part, records, path
	EventSpreadStarted                           // replicas or voters
	EventMirrorRewound                           // mirror, topic, part, from, to
	endOfKinds
)

// kinds gives the name, level and message of each EventKind.
var kinds = [endOfKinds]events.Kind{
	EventStart:              events.Start,
	EventStop:               events.Stop,
	EventClockJumped:        events.ClockJumped,
	EventTopicCreated:       events.TopicCreated,
	EventTopicDeleted:       events.TopicDeleted,
	EventSegmentRolled:      events.SegmentRolled,
	EventLogTruncated:       events.LogTruncated,
	EventLogTrimmed:         events.LogTrimmed,
	EventPartitionOffline:   events.PartitionOffline,
	EventDamageFound:        events.DamageFound,
	EventDamageSkipped:      events.DamageSkipped,
	EventFlushLate:          events.FlushLate,
	EventDirectorySlow:      events.DirectorySlow,
	EventDirectoryOffline:   events.DirectoryOffline,
	EventDirectoryAdded:     events.DirectoryAdded,
	EventReloadFailed:       events.ReloadFailed,
	EventLimitReached:       events.LimitReached,
	EventLimitLeft:          events.LimitLeft,
	EventClientRefused:      events.ClientRefused,
	EventRetentionHeld:      events.RetentionHeld,
	EventCertificateLoaded:  events.CertificateLoaded,
	EventCertificateRefused: events.CertificateRefused,
	EventControllerChanged:  events.ControllerChanged,
	EventBrokerFenced:       events.BrokerFenced,
	EventBrokerUnfenced:     events.BrokerUnfenced,
	EventBrokerDemoted:      events.BrokerDemoted,
	EventBrokerRestored:     events.BrokerRestored,
	EventMetadataStale:      events.MetadataStale,
	EventMetadataCurrent:    events.MetadataCurrent,
	EventQuorumRecovered:    events.QuorumRecovered,
	EventSpreadStarted:      events.SpreadStarted,
	EventHealStarted:        events.HealStarted,
	EventLevelRaised:        events.LevelRaised,
	EventLeaderChanged:      events.LeaderChanged,
	EventISRChanged:         events.ISRChanged,
	EventPossibleLoss:       events.PossibleLoss,
	EventReplicaTruncated:   events.ReplicaTruncated,
	EventRecordsQuarantined: events.RecordsQuarantined,
	EventReplicaRepaired:    events.ReplicaRepaired,
	EventReplicationFailed:  events.ReplicationFailed,
	EventCompactionFailed:   events.CompactionFailed,
	EventSegmentUnreadable:  events.SegmentUnreadable,
	EventTierFailed:         events.TierFailed,
	EventTierRecovered:      events.TierRecovered,
	EventTxnTimedOut:        events.TxnTimedOut,
	EventTxnResolved:        events.TxnResolved,
	EventDelaysDropped:      events.DelaysDropped,
	EventDelaysQuarantined:  events.DelaysQuarantined,
	EventDelaysLost:         events.DelaysLost,
	EventGroupRebalanced:    events.GroupRebalanced,
	EventOffsetRewound:      events.OffsetRewound,
	EventGroupExpired:       events.GroupExpired,
	EventBackupDone:         events.BackupDone,
	EventBackupFailed:       events.BackupFailed,
	EventMirrorFailed:       events.MirrorFailed,
	EventMirrorPromoted:     events.MirrorPromoted,
	EventMirrorRewound:      events.MirrorRewound,
	EventMirrorOvertaken:    events.MirrorOvertaken,
}

// String returns the name used in /events.
func (k EventKind) String() string { return kinds[k].Name }
