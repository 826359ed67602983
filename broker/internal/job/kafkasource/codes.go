package kafkasource

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

var nativeCodes = map[protocol.Code]wire.Code{
	protocol.OffsetOutOfRange:           wire.CodeOutOfRange,
	protocol.CorruptMessage:             wire.CodeCorrupt,
	protocol.UnknownTopicOrPartition:    wire.CodeUnknownTopic,
	protocol.UnknownTopicID:             wire.CodeUnknownTopic,
	protocol.LeaderNotAvailable:         wire.CodeNotLeader,
	protocol.NotLeaderOrFollower:        wire.CodeNotLeader,
	protocol.ReplicaNotAvailable:        wire.CodeNotLeader,
	protocol.RequestTimedOut:            wire.CodeTimeout,
	protocol.CoordinatorLoadInProgress:  wire.CodeCoordinatorLoading,
	protocol.CoordinatorNotAvailable:    wire.CodeCoordinatorUnavailable,
	protocol.NotCoordinator:             wire.CodeNotCoordinator,
	protocol.TopicAuthorizationFailed:   wire.CodeDenied,
	protocol.GroupAuthorizationFailed:   wire.CodeDenied,
	protocol.ClusterAuthorizationFailed: wire.CodeDenied,
	protocol.UnsupportedVersion:         wire.CodeUnsupportedVersion,
	protocol.StorageError:               wire.CodeStorageError,
	protocol.FencedLeaderEpoch:          wire.CodeFencedEpoch,
	protocol.UnknownLeaderEpoch:         wire.CodeUnknownEpoch,
	protocol.OffsetNotAvailable:         wire.CodeOffsetNotAvailable,
	protocol.UnstableOffsetCommit:       wire.CodeUnstableOffset,
}

var errIncomplete = errors.New("the response lacks a part that was asked for")

func errorOf(code protocol.Code) error {
	if native, ok := nativeCodes[code]; ok {
		return native
	} else if code != protocol.OK {
		return fmt.Errorf("error %d of Kafka's protocol", code)
	}
	return nil
}

func codeOf(code protocol.Code) wire.Code { return wire.CodeOf(errorOf(code)) }
