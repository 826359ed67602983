// Package handlertopic holds what the client and the broker must agree on about a
// group's retry and dead-letter topics, besides their names.
package handlertopic

import (
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/teralog/teralog/wire"
)

// Settings returns the settings of these topics. They hold the only copy that the
// group will read, and it is larger than the original.
func Settings() []wire.Setting {
	return []wire.Setting{
		{Key: "flush", Value: "sync"},
		{Key: "max.batch.bytes", Value: fmt.Sprint(wire.MaxBatchBytes)},
		{Key: "retention.age", Value: "none"},
		{Key: "segment.bytes", Value: "64MiB"},
	}
}

const randomLength = 16

// TxnPrefix returns how the transactional ids of a group's handlers begin.
func TxnPrefix(group string) string { return fmt.Sprintf("%.200s.", wire.DeadLetterTopic(group)) }

// NewTxnID returns a transactional id for one of a group's handlers.
func NewTxnID(group string) string {
	return TxnPrefix(group) + strings.ToLower(rand.Text()[:randomLength])
}

// PrefixOf returns the TxnPrefix of an id that NewTxnID could have made, or "".
func PrefixOf(txnID string) string {
	n := len(txnID) - randomLength
	if n < 0 || strings.Trim(txnID[n:], "abcdefghijklmnopqrstuvwxyz234567") != "" {
		return ""
	}
	return txnID[:n]
}
