package wire

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

const (
	retryPrefix      = "_retry."
	deadLetterPrefix = "_dlq."
)

// RetryTopic returns the name of the topic in which a group retries the records of
// a source topic. It ends in a hash, since both names may hold dots or be too long.
func RetryTopic(group, source string) string {
	return fmt.Sprintf("%s%s.%.120s.%s", retryPrefix, topicSafe(group), source, nameHash(group+"\x00"+source))
}

// DeadLetterTopic returns the name of a group's dead-letter topic: "_dlq." and the
// group's name, or a hashed form if that is not a valid topic name.
func DeadLetterTopic(group string) string {
	if ValidName(deadLetterPrefix + group) {
		return deadLetterPrefix + group
	}
	return deadLetterPrefix + topicSafe(group) + "." + nameHash(group)
}

// IsRetryTopic reports whether name has the prefix of retry topics.
func IsRetryTopic(name string) bool { return strings.HasPrefix(name, retryPrefix) }

// IsDeadLetterTopic reports whether name has the prefix of dead-letter topics.
func IsDeadLetterTopic(name string) bool { return strings.HasPrefix(name, deadLetterPrefix) }

// LargestBatch returns the greatest length of a batch for a topic whose
// max.batch.bytes is at its maximum. Records move only in transactions.
func LargestBatch(topic string, transactional bool) int {
	if transactional && (IsRetryTopic(topic) || IsDeadLetterTopic(topic)) {
		return MaxMovedBatchBytes
	}
	return MaxBatchBytes
}

func topicSafe(group string) string {
	return fmt.Sprintf("%.100s", strings.Map(func(r rune) rune {
		if ValidName("_" + string(r)) {
			return r
		}
		return '_'
	}, group))
}

func nameHash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return fmt.Sprintf("%x", sum[:6])
}
