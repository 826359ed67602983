package wire

import (
	"errors"
	"fmt"
	"time"
)

// ErrCorrupt is the base of every error that says: these bytes are damaged,
// or were never what they claim to be. Test for it with errors.Is.
var ErrCorrupt = errors.New("corrupt")

// ErrNotSent means that no byte of a request was written, so it had no effect.
// ErrConnLost means that the connection ended after some of the request may have
// been written and before its response came, so its outcome is unknown.
var (
	ErrNotSent  = errors.New("request not sent")
	ErrConnLost = errors.New("connection lost")
)

// A Code is the outcome of a request, or of one part of it, as the protocol
// numbers it. It is an error; numbers never change their meaning.
type Code uint16

// The codes of the protocol. The table below says what each means for a write
// and for the one who asks again.
const (
	CodeOK                           Code = 0
	CodeUnsupportedVersion           Code = 1
	CodeUnsupported                  Code = 2
	CodeInvalidRequest               Code = 3
	CodeHelloRequired                Code = 4
	CodeTooLarge                     Code = 5
	CodeCorruptBatch                 Code = 6
	CodeInvalidBatch                 Code = 7
	CodeUnknownTopic                 Code = 8
	CodeUnknownPartition             Code = 9
	CodeTopicExists                  Code = 10
	CodeTopicRecreated               Code = 11 // the topic id is not, or no longer, known
	CodeInvalidName                  Code = 12
	CodeInvalidSetting               Code = 13
	CodeBusy                         Code = 14
	CodeQuota                        Code = 15
	CodeDiskFull                     Code = 16
	CodeDiskSlow                     Code = 17
	CodeNotLeader                    Code = 18
	CodeFencedEpoch                  Code = 19
	CodeUnknownEpoch                 Code = 20
	CodeOutOfRange                   Code = 21
	CodeOffsetNotAvailable           Code = 22
	CodeTruncated                    Code = 23
	CodeCorrupt                      Code = 24
	CodeStorageError                 Code = 25
	CodeTimeout                      Code = 26
	CodeUnknownProducer              Code = 27
	CodeOutOfOrderSequence           Code = 28
	CodeSequenceReused               Code = 29
	CodeFencedProducer               Code = 30
	CodeNotEnoughReplicas            Code = 31
	CodeNotEnoughReplicasAfterAppend Code = 32
	CodeShuttingDown                 Code = 33
	CodeOffline                      Code = 34
	CodeInternal                     Code = 35
	CodeConflict                     Code = 36
	CodeOffsetLimit                  Code = 37
	CodeInvalidTxnState              Code = 38
	CodeConcurrentTxn                Code = 39 // the previous transaction is still ending
	CodeUnknownTxn                   Code = 40 // the transactional id is unknown or has expired
	CodeInvalidTxnTimeout            Code = 41
	CodeTxnAborted                   Code = 42 // by its time-out or an operator
	CodeFencedCoordinator            Code = 43
	CodeNotCoordinator               Code = 44
	CodeCoordinatorLoading           Code = 45
	CodeCoordinatorUnavailable       Code = 46
	CodeUnknownGroup                 Code = 47
	CodeUnknownMember                Code = 48
	CodeIllegalGeneration            Code = 49
	CodeRebalanceInProgress          Code = 50
	CodeFencedInstance               Code = 51
	CodeMemberIDRequired             Code = 52
	CodeInconsistentProtocol         Code = 53
	CodeInvalidSessionTimeout        Code = 54
	CodeGroupNotEmpty                Code = 55
	CodeGroupSubscribed              Code = 56
	CodeGroupLimit                   Code = 57
	CodeUnstableOffset               Code = 58
	CodeTxnLimit                     Code = 59 // too many transactional ids, or partitions in a transaction
	CodeInvalidDelay                 Code = 60
	CodeUnknownDelay                 Code = 61 // released, cancelled or never scheduled

	CodeStaleRouting Code = 62 // the topic has more partitions than the keys were hashed over

	CodeReadOnly      Code = 63 // the topic is a mirror, or sealed for a switch to one
	CodeUnknownMirror Code = 64

	CodeUnauthenticated Code = 65
	CodeDenied          Code = 66
	CodeUnknownUser     Code = 67
	CodeUserExists      Code = 68
	CodePartitionQuota  Code = 69

	CodeStoreKey Code = 70 // the broker's store-key-file does not fit an object or a stored secret
)

const (
	definite  = true
	open      = false // the write may still become visible
	retriable = true
	final     = false
)

// codes has one row per code: its name, whether this attempt's write will
// surely never become visible, and whether the same request may succeed later
// (perhaps elsewhere, after new metadata).
var codes = [...]struct {
	name      string
	definite  bool
	retriable bool
}{
	CodeOK:                           {"OK", open, final},
	CodeUnsupportedVersion:           {"UNSUPPORTED_VERSION", definite, final},
	CodeUnsupported:                  {"UNSUPPORTED", definite, final},
	CodeInvalidRequest:               {"INVALID_REQUEST", definite, final},
	CodeHelloRequired:                {"HELLO_REQUIRED", definite, final},
	CodeTooLarge:                     {"TOO_LARGE", definite, final},
	CodeCorruptBatch:                 {"CORRUPT_BATCH", definite, retriable}, // the sender still has the good bytes
	CodeInvalidBatch:                 {"INVALID_BATCH", definite, final},
	CodeUnknownTopic:                 {"UNKNOWN_TOPIC", definite, retriable}, // metadata may lag behind a create
	CodeUnknownPartition:             {"UNKNOWN_PARTITION", definite, retriable},
	CodeTopicExists:                  {"TOPIC_EXISTS", definite, final},
	CodeTopicRecreated:               {"TOPIC_RECREATED", definite, final}, // records meant for the old topic must not enter the new one
	CodeInvalidName:                  {"INVALID_NAME", definite, final},
	CodeInvalidSetting:               {"INVALID_SETTING", definite, final},
	CodeBusy:                         {"BUSY", definite, retriable},
	CodeQuota:                        {"QUOTA", definite, retriable},
	CodeDiskFull:                     {"DISK_FULL", definite, retriable},
	CodeDiskSlow:                     {"DISK_SLOW", definite, retriable},
	CodeNotLeader:                    {"NOT_LEADER", definite, retriable},
	CodeFencedEpoch:                  {"FENCED_EPOCH", definite, retriable},
	CodeUnknownEpoch:                 {"UNKNOWN_EPOCH", definite, retriable},
	CodeOutOfRange:                   {"OUT_OF_RANGE", definite, final},
	CodeOffsetNotAvailable:           {"OFFSET_NOT_AVAILABLE", definite, retriable},
	CodeTruncated:                    {"TRUNCATED", definite, final},
	CodeCorrupt:                      {"CORRUPT", definite, final},
	CodeStorageError:                 {"STORAGE_ERROR", open, retriable},
	CodeTimeout:                      {"TIMEOUT", open, retriable},
	CodeUnknownProducer:              {"UNKNOWN_PRODUCER", definite, final},
	CodeOutOfOrderSequence:           {"OUT_OF_ORDER_SEQUENCE", definite, final},
	CodeSequenceReused:               {"SEQUENCE_REUSED", definite, final},
	CodeFencedProducer:               {"FENCED_PRODUCER", definite, final},
	CodeNotEnoughReplicas:            {"NOT_ENOUGH_REPLICAS", definite, retriable},
	CodeNotEnoughReplicasAfterAppend: {"NOT_ENOUGH_REPLICAS_AFTER_APPEND", open, retriable},
	CodeShuttingDown:                 {"SHUTTING_DOWN", definite, retriable},
	CodeOffline:                      {"OFFLINE", definite, retriable},
	CodeInternal:                     {"INTERNAL", open, final},
	CodeConflict:                     {"CONFLICT", definite, final},
	CodeOffsetLimit:                  {"OFFSET_LIMIT", definite, final},
	CodeInvalidTxnState:              {"INVALID_TXN_STATE", definite, final},
	CodeConcurrentTxn:                {"CONCURRENT_TXN", definite, retriable},
	CodeUnknownTxn:                   {"UNKNOWN_TXN", definite, final},
	CodeInvalidTxnTimeout:            {"INVALID_TXN_TIMEOUT", definite, final},
	CodeTxnAborted:                   {"TXN_ABORTED", definite, final},
	CodeFencedCoordinator:            {"FENCED_COORDINATOR", definite, final},
	CodeNotCoordinator:               {"NOT_COORDINATOR", definite, retriable},
	CodeCoordinatorLoading:           {"COORDINATOR_LOADING", definite, retriable},
	CodeCoordinatorUnavailable:       {"COORDINATOR_UNAVAILABLE", open, retriable},
	CodeUnknownGroup:                 {"UNKNOWN_GROUP", definite, final},
	CodeUnknownMember:                {"UNKNOWN_MEMBER", definite, final},
	CodeIllegalGeneration:            {"ILLEGAL_GENERATION", definite, final},
	CodeRebalanceInProgress:          {"REBALANCE_IN_PROGRESS", definite, final},
	CodeFencedInstance:               {"FENCED_INSTANCE", definite, final},
	CodeMemberIDRequired:             {"MEMBER_ID_REQUIRED", definite, final},
	CodeInconsistentProtocol:         {"INCONSISTENT_PROTOCOL", definite, final},
	CodeInvalidSessionTimeout:        {"INVALID_SESSION_TIMEOUT", definite, final},
	CodeGroupNotEmpty:                {"GROUP_NOT_EMPTY", definite, final},
	CodeGroupSubscribed:              {"GROUP_SUBSCRIBED", definite, final},
	CodeGroupLimit:                   {"GROUP_LIMIT", definite, final},
	CodeUnstableOffset:               {"UNSTABLE_OFFSET", definite, retriable},
	CodeTxnLimit:                     {"TXN_LIMIT", definite, final},
	CodeInvalidDelay:                 {"INVALID_DELAY", definite, final},
	CodeUnknownDelay:                 {"UNKNOWN_DELAY", definite, final},

	CodeStaleRouting: {"STALE_ROUTING", definite, retriable},

	CodeReadOnly:      {"READ_ONLY", definite, final},
	CodeUnknownMirror: {"UNKNOWN_MIRROR", definite, final},

	CodeUnauthenticated: {"UNAUTHENTICATED", definite, final},
	CodeDenied:          {"DENIED", definite, final},
	CodeUnknownUser:     {"UNKNOWN_USER", definite, final},
	CodeUserExists:      {"USER_EXISTS", definite, final},
	CodePartitionQuota:  {"PARTITION_QUOTA", definite, final},

	CodeStoreKey: {"STORE_KEY", definite, retriable},
}

// Error returns the name of the code, such as NOT_LEADER; a number without a
// row is CODE_n.
func (c Code) Error() string {
	if int(c) < len(codes) {
		return codes[c].name
	}
	return fmt.Sprintf("CODE_%d", uint16(c))
}

// Definite reports whether the write of this attempt will surely never become
// visible. A code without a row promises nothing.
func (c Code) Definite() bool { return int(c) < len(codes) && codes[c].definite }

// Retriable reports whether asking again may succeed.
func (c Code) Retriable() bool { return int(c) < len(codes) && codes[c].retriable }

// An Error is a Code with what a person needs to know: a message, and of a
// refusal the time after which to ask again (0: none given).
type Error struct {
	Code       Code
	Message    string
	RetryAfter time.Duration
	Limit      Limit // what a refusal met; not sent
}

// Error returns the code's name and the message.
func (e *Error) Error() string {
	if e.Message == "" {
		return e.Code.Error()
	}
	return e.Code.Error() + ": " + e.Message
}

// Unwrap returns the Code, so that errors.Is(err, CodeBusy) holds.
func (e *Error) Unwrap() error { return e.Code }

// Errorf returns an *Error with the code c and a formatted message.
func Errorf(c Code, format string, args ...any) error {
	return &Error{Code: c, Message: fmt.Sprintf(format, args...)}
}

// CodeOf returns the code that err wraps: CodeOK for nil, CodeInternal for an
// error without any.
func CodeOf(err error) Code {
	if err == nil {
		return CodeOK
	}
	if c, ok := errors.AsType[Code](err); ok {
		return c
	}
	return CodeInternal
}
