package kafka

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/wire"
)

// A kafkaError is a refusal that has no native code.
type kafkaError struct {
	code    protocol.Code
	message string
}

func (e *kafkaError) Error() string { return e.message }

func errorf(code protocol.Code, format string, args ...any) error {
	return &kafkaError{code, fmt.Sprintf(format, args...)}
}

// message returns the text for an error field; it is empty for nil.
func message(err error) string {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Message
	} else if err != nil {
		return err.Error()
	}
	return ""
}

// errorCounts counts the codes that clients are sent.
type errorCounts struct{ metrics.Errors }

func (e *errorCounts) add(api protocol.Key, codes ...protocol.Code) {
	for _, code := range codes {
		if code != protocol.OK {
			e.Add(protocol.APIs[api].Name, code.Name())
		}
	}
}

// An errorMap translates errors for one family of APIs. Kafka clients treat a
// code that they do not expect from an API as fatal, so each family has its own
// way to say "try again".
type errorMap struct {
	codes     map[wire.Code]protocol.Code
	retriable protocol.Code // for the retriable codes that no table names
}

func (m errorMap) code(err error) protocol.Code {
	if err == nil || err == error(wire.CodeOK) {
		return protocol.OK
	}
	if e, ok := errors.AsType[*kafkaError](err); ok {
		return e.code
	}
	if d, ok := errors.AsType[*ops.Denial](err); ok {
		return denials[d.Kind]
	}
	native, otherwise := wire.CodeOf(err), protocol.UnknownServerError
	if native.Retriable() {
		otherwise = m.retriable
	}
	return cmp.Or(m.codes[native], commonCodes[native], otherwise)
}

var commonCodes = map[wire.Code]protocol.Code{
	wire.CodeUnsupported:      protocol.InvalidRequest,
	wire.CodeReadOnly:         protocol.InvalidRequest,
	wire.CodeInvalidRequest:   protocol.InvalidRequest,
	wire.CodeUnknownTopic:     protocol.UnknownTopicOrPartition,
	wire.CodeUnknownPartition: protocol.UnknownTopicOrPartition,
	wire.CodeTopicRecreated:   protocol.UnknownTopicOrPartition,
	wire.CodeDenied:           protocol.TopicAuthorizationFailed,
	wire.CodePartitionQuota:   protocol.PolicyViolation,
	wire.CodeOutOfRange:       protocol.OffsetOutOfRange,

	wire.CodeFencedProducer:    protocol.InvalidProducerEpoch,
	wire.CodeTxnAborted:        protocol.InvalidProducerEpoch,
	wire.CodeInvalidTxnState:   protocol.InvalidTxnState,
	wire.CodeUnknownTxn:        protocol.InvalidProducerIDMapping,
	wire.CodeInvalidTxnTimeout: protocol.InvalidTransactionTimeout,
}

// produceErrors reports a write that may have been stored only as
// REQUEST_TIMED_OUT or NOT_ENOUGH_REPLICAS_AFTER_APPEND.
var produceErrors = errorMap{retriable: protocol.NotEnoughReplicas, codes: map[wire.Code]protocol.Code{
	wire.CodeTooLarge:           protocol.MessageTooLarge,
	wire.CodeCorruptBatch:       protocol.CorruptMessage,
	wire.CodeInvalidBatch:       protocol.InvalidRecord,
	wire.CodeUnsupported:        protocol.InvalidRecord,
	wire.CodeNotLeader:          protocol.NotLeaderOrFollower,
	wire.CodeFencedEpoch:        protocol.NotLeaderOrFollower,
	wire.CodeShuttingDown:       protocol.NotLeaderOrFollower,
	wire.CodeOffline:            protocol.NotLeaderOrFollower,
	wire.CodeOutOfOrderSequence: protocol.OutOfOrderSequenceNumber,
	wire.CodeUnknownProducer:    protocol.OutOfOrderSequenceNumber, // behind a failed batch (see firstSequences), or in transaction version 2
	wire.CodeSequenceReused:     protocol.InvalidRecord,            // as out of order, it would be sent again under a new epoch

	wire.CodeTimeout:                      protocol.RequestTimedOut,
	wire.CodeStorageError:                 protocol.RequestTimedOut,
	wire.CodeInternal:                     protocol.RequestTimedOut,
	wire.CodeCoordinatorUnavailable:       protocol.RequestTimedOut,
	wire.CodeNotEnoughReplicasAfterAppend: protocol.NotEnoughReplicasAfterAppend,
}}

var readErrors = errorMap{retriable: protocol.NotLeaderOrFollower, codes: map[wire.Code]protocol.Code{
	wire.CodeFencedEpoch:  protocol.FencedLeaderEpoch,
	wire.CodeUnknownEpoch: protocol.UnknownLeaderEpoch,
	wire.CodeCorrupt:      protocol.CorruptMessage,
}}

var groupErrors = errorMap{retriable: protocol.CoordinatorNotAvailable, codes: map[wire.Code]protocol.Code{
	wire.CodeNotCoordinator:        protocol.NotCoordinator,
	wire.CodeCoordinatorLoading:    protocol.CoordinatorLoadInProgress,
	wire.CodeInvalidName:           protocol.InvalidGroupID,
	wire.CodeTooLarge:              protocol.InvalidCommitOffsetSize,
	wire.CodeUnknownGroup:          protocol.GroupIDNotFound,
	wire.CodeUnknownMember:         protocol.UnknownMemberID,
	wire.CodeIllegalGeneration:     protocol.IllegalGeneration,
	wire.CodeRebalanceInProgress:   protocol.RebalanceInProgress,
	wire.CodeFencedInstance:        protocol.FencedInstanceID,
	wire.CodeMemberIDRequired:      protocol.MemberIDRequired,
	wire.CodeInconsistentProtocol:  protocol.InconsistentGroupProtocol,
	wire.CodeInvalidSessionTimeout: protocol.InvalidSessionTimeout,
	wire.CodeGroupNotEmpty:         protocol.NonEmptyGroup,
	wire.CodeGroupSubscribed:       protocol.GroupSubscribedToTopic,
	wire.CodeGroupLimit:            protocol.GroupMaxSizeReached,
	wire.CodeUnstableOffset:        protocol.UnstableOffsetCommit,
}}

var txnErrors = errorMap{retriable: protocol.CoordinatorNotAvailable, codes: map[wire.Code]protocol.Code{
	wire.CodeNotCoordinator:     protocol.NotCoordinator,
	wire.CodeCoordinatorLoading: protocol.CoordinatorLoadInProgress,
	wire.CodeConcurrentTxn:      protocol.ConcurrentTransactions,
	wire.CodeTxnLimit:           protocol.PolicyViolation,
	wire.CodeInvalidName:        protocol.InvalidRequest,
	wire.CodeTooLarge:           protocol.InvalidRequest,
}}

var metadataErrors = errorMap{retriable: protocol.LeaderNotAvailable, codes: map[wire.Code]protocol.Code{
	wire.CodeInvalidName: protocol.InvalidTopic,
}}

var adminErrors = errorMap{retriable: protocol.RequestTimedOut, codes: map[wire.Code]protocol.Code{
	wire.CodeInvalidName:    protocol.InvalidTopic,
	wire.CodeInvalidSetting: protocol.InvalidConfig,
	wire.CodeTopicExists:    protocol.TopicAlreadyExists,
	wire.CodeConflict:       protocol.PolicyViolation,
	wire.CodeTooLarge:       protocol.PolicyViolation,
	wire.CodeQuota:          protocol.ThrottlingQuotaExceeded,
}}

var findErrors = errorMap{retriable: protocol.CoordinatorNotAvailable}

// clusterErrors is for the requests that are authorized on the cluster.
var clusterErrors = errorMap{retriable: protocol.RequestTimedOut, codes: map[wire.Code]protocol.Code{
	wire.CodeInvalidName: protocol.InvalidRequest,
	wire.CodeDenied:      protocol.ClusterAuthorizationFailed,
	wire.CodeTooLarge:    protocol.PolicyViolation,
	wire.CodeUnknownUser: protocol.ResourceNotFound,
}}

// clusterCode translates the error of a command for an API that has its own code for
// a change that the controller finds invalid.
func clusterCode(err error, invalid protocol.Code) protocol.Code {
	if errors.Is(err, wire.CodeInvalidRequest) {
		return invalid
	}
	return clusterErrors.code(err)
}
