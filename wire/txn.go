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

func (p *TxnProducer) append(dst []byte) []byte {
	return Append16(Append64(AppendString(dst, p.TxnID), p.ID), p.Epoch)
}

func (p *TxnProducer) decode(r *Reader) { *p = TxnProducer{r.String(), ProducerID(r.I64()), r.I16()} }

// InitTxnRequest claims a transactional id. The coordinator first ends the
// transaction that the previous holder left, and fences that holder.
type InitTxnRequest struct {
	// Producer.ID is NoProducer for a new instance. Otherwise it is the sender's
	// last identity, and the request fails if another instance holds the id.
	Producer      TxnProducer
	Instance      UUID // random per instance, so that a retry does not fence its sender
	TimeoutMillis uint32
}

// InitTxnResponse gives the identity for the first transaction.
type InitTxnResponse struct{ Producer TxnProducer }

func (*InitTxnRequest) API() API  { return APIInitTxn }
func (*InitTxnResponse) API() API { return APIInitTxn }

func (m *InitTxnRequest) AppendTo(dst []byte, _ Version) []byte {
	return Append32(append(m.Producer.append(dst), m.Instance[:]...), m.TimeoutMillis)
}

func (m *InitTxnRequest) Decode(r *Reader, _ Version) {
	m.Producer.decode(r)
	m.Instance, m.TimeoutMillis = r.UUID(), r.U32()
}

func (m *InitTxnResponse) AppendTo(dst []byte, _ Version) []byte { return m.Producer.append(dst) }
func (m *InitTxnResponse) Decode(r *Reader, _ Version)           { m.Producer.decode(r) }

// EndTxnRequest commits or aborts a transaction. A retry gets the same outcome.
type EndTxnRequest struct {
	Producer TxnProducer
	Commit   bool
}

// EndTxnResponse gives the identity for the next transaction, whose sequences
// start at 0. If that is the old identity, the sender has been fenced since.
type EndTxnResponse struct{ Next TxnProducer }

func (*EndTxnRequest) API() API  { return APIEndTxn }
func (*EndTxnResponse) API() API { return APIEndTxn }

func (m *EndTxnRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBool(m.Producer.append(dst), m.Commit)
}

func (m *EndTxnRequest) Decode(r *Reader, _ Version) {
	m.Producer.decode(r)
	m.Commit = r.Bool()
}

func (m *EndTxnResponse) AppendTo(dst []byte, _ Version) []byte { return m.Next.append(dst) }
func (m *EndTxnResponse) Decode(r *Reader, _ Version)           { m.Next.decode(r) }

// TxnOffsetCommitRequest gives a group's coordinator offsets that take effect
// if the transaction commits.
type TxnOffsetCommitRequest struct {
	Producer TxnProducer
	Member   GroupMember
	Offsets  []GroupOffset
	Order    CommitOrder
}

// TxnOffsetCommitResponse confirms that the offsets are part of the transaction.
type TxnOffsetCommitResponse struct{}

func (*TxnOffsetCommitRequest) API() API  { return APITxnOffsetCommit }
func (*TxnOffsetCommitResponse) API() API { return APITxnOffsetCommit }

func (m *TxnOffsetCommitRequest) AppendTo(dst []byte, _ Version) []byte {
	return m.Order.append(appendSlice(m.Member.append(m.Producer.append(dst)), m.Offsets))
}

func (m *TxnOffsetCommitRequest) Decode(r *Reader, _ Version) {
	m.Producer.decode(r)
	m.Member.decode(r)
	m.Offsets = readSlice(r, m.Offsets)
	m.Order = CommitOrder{r.U64(), r.U64()}
}

func (*TxnOffsetCommitResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (*TxnOffsetCommitResponse) Decode(*Reader, Version)               {}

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

func (*ListTxnsRequest) API() API  { return APIListTxns }
func (*ListTxnsResponse) API() API { return APIListTxns }

func (m *ListTxnsRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendString(AppendBool(AppendString(Append32(dst, m.Shard), m.TxnID), m.ActiveOnly), m.After)
}

func (m *ListTxnsRequest) Decode(r *Reader, _ Version) {
	*m = ListTxnsRequest{r.I32(), r.String(), r.Bool(), r.String()}
}

func (m *ListTxnsResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendString(appendSlice(dst, m.Txns), m.Next)
}

func (m *ListTxnsResponse) Decode(r *Reader, _ Version) {
	m.Txns, m.Next = readSlice(r, m.Txns), r.String()
}

func (*TxnDescription) least() int { return 25 }

func (d *TxnDescription) append(dst []byte) []byte {
	dst = Append32(Append8(d.Producer.append(dst), d.State), d.TimeoutMillis)
	return appendSlice(Append64(dst, d.AgeMillis), d.Partitions)
}

func (d *TxnDescription) decode(r *Reader) {
	d.Producer.decode(r)
	d.State, d.TimeoutMillis, d.AgeMillis = TxnState(r.U8()), r.U32(), r.I64()
	d.Partitions = readSlice(r, d.Partitions)
}

// AbortTxnRequest is an operator's abort. It names the producer as ListTxns did,
// so that it cannot reach a later transaction.
type AbortTxnRequest struct{ Producer TxnProducer }

// AbortTxnResponse confirms that the transaction is aborted.
type AbortTxnResponse struct{}

func (*AbortTxnRequest) API() API  { return APIAbortTxn }
func (*AbortTxnResponse) API() API { return APIAbortTxn }

func (m *AbortTxnRequest) AppendTo(dst []byte, _ Version) []byte { return m.Producer.append(dst) }
func (m *AbortTxnRequest) Decode(r *Reader, _ Version)           { m.Producer.decode(r) }
func (*AbortTxnResponse) AppendTo(dst []byte, _ Version) []byte  { return dst }
func (*AbortTxnResponse) Decode(*Reader, Version)                {}
