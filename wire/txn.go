package wire

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxTxnID is the greatest length of a transactional id in bytes.
const MaxTxnID = 1024

// CheckTxnID returns INVALID_NAME unless id is 1 to MaxTxnID bytes of UTF-8
// without control characters.
func CheckTxnID(id string) error {
	if id == "" || len(id) > MaxTxnID || !utf8.ValidString(id) || strings.ContainsFunc(id, unicode.IsControl) {
		return Errorf(CodeInvalidName, "transactional id %.60q: want 1 to %d bytes of UTF-8 without control characters", id, MaxTxnID)
	}
	return nil
}

// A TxnProducer is the identity under which one transaction is written.
type TxnProducer struct {
	TxnID string
	ID    ProducerID
	Epoch int16
}

// InitTxnRequest claims a transactional id. The coordinator first ends the
// transaction that the previous holder left, and fences that holder.
//
//wire:api 31 memory=2
type InitTxnRequest struct {
	// Producer.ID is NoProducer for a new instance. Otherwise it is the sender's
	// last identity, and the request fails if another instance holds the id.
	Producer      TxnProducer
	Instance      UUID // random per instance, so that a retry does not fence its sender
	TimeoutMillis uint32
}

// InitTxnResponse gives the identity for the first transaction.
type InitTxnResponse struct{ Producer TxnProducer }

// EndTxnRequest commits or aborts a transaction. A retry gets the same outcome.
//
//wire:api 32 memory=2
type EndTxnRequest struct {
	Producer TxnProducer
	Commit   bool
}

// EndTxnResponse gives the identity for the next transaction, whose sequences
// start at 0. If that is the old identity, the sender has been fenced since.
type EndTxnResponse struct{ Next TxnProducer }

// TxnOffsetCommitRequest gives a group's coordinator offsets that take effect
// if the transaction commits.
//
//wire:api 33 memory=8
type TxnOffsetCommitRequest struct {
	Producer TxnProducer
	Member   GroupMember
	Offsets  []GroupOffset
	Order    CommitOrder
}

// TxnOffsetCommitResponse confirms that the offsets are part of the transaction.
type TxnOffsetCommitResponse struct{}

// A TxnState is the state of a transactional id's latest transaction.
type TxnState uint8

// The states. In TxnCommitting and TxnAborting the outcome is final and markers
// are being written.
const (
	TxnEmpty      TxnState = 0
	TxnOpen       TxnState = 1
	TxnCommitting TxnState = 2
	TxnAborting   TxnState = 3
	TxnCommitted  TxnState = 4
	TxnAborted    TxnState = 5
)

// Active reports whether the transaction holds read_committed consumers back.
func (s TxnState) Active() bool { return TxnOpen <= s && s <= TxnAborting }

// String returns the state's name in lower case, such as "open".
func (s TxnState) String() string {
	if s > TxnAborted {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return [...]string{"empty", "open", "committing", "aborting", "committed", "aborted"}[s]
}

// ListTxnsRequest asks one coordinator shard about its transactional ids.
//
//wire:api 34 memory=2
type ListTxnsRequest struct {
	Shard      int32
	TxnID      string // only this one; empty: all
	ActiveOnly bool
	After      string // the previous response's Next
}

// ListTxnsResponse is one page, ascending by id.
type ListTxnsResponse struct {
	Txns []TxnDescription
	Next string // empty on the last page
}

// A TxnDescription describes a transactional id and its latest transaction.
type TxnDescription struct {
	Producer      TxnProducer // of the transaction if it is active, else of the next
	State         TxnState
	TimeoutMillis uint32
	AgeMillis     int64         // of an active transaction
	Partitions    []PartitionID // of an active transaction: those without a marker yet
}

// AbortTxnRequest is an operator's abort. It names the producer as ListTxns did,
// so that it cannot reach a later transaction.
//
//wire:api 35 memory=2
type AbortTxnRequest struct{ Producer TxnProducer }

// AbortTxnResponse confirms that the transaction is aborted.
type AbortTxnResponse struct{}
