package wire

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An AuditRecord is one entry of the audit trail, stored as a line of JSON.
// Hash is the SHA-256 of that line without its last field, "hash".
type AuditRecord struct {
	Seq          int64     `json:"seq"` // from 1, without gaps
	Time         time.Time `json:"time"`
	Node         NodeID    `json:"node"` // that received the request
	Principal    string    `json:"principal"`
	Tenant       string    `json:"tenant,omitempty"`
	Source       string    `json:"source,omitempty"`    // the client's IP address
	Protocol     string    `json:"protocol,omitempty"`  // of a login: native, kafka or http
	Mechanism    string    `json:"mechanism,omitempty"` // of a successful login: a SASL mechanism, or certificate
	Action       string    `json:"action"`
	ResourceType string    `json:"resource_type,omitempty"`
	Resource     string    `json:"resource,omitempty"`
	Outcome      string    `json:"outcome"` // ok, requested, denied, failed or unknown
	Detail       string    `json:"detail,omitempty"`
	Error        string    `json:"error,omitempty"`   // why an operation failed, or its outcome is unknown
	Origins      string    `json:"origins,omitempty"` // the audited topics whose records Resource holds, separated by spaces
	Offsets      string    `json:"offsets,omitempty"` // see Covers
	Widened      bool      `json:"widened,omitempty"` // Offsets may include records that were not accessed
	Count        int64     `json:"count,omitempty"`   // of aggregated events, the first at Time
	Bytes        int64     `json:"bytes,omitempty"`   // of data accessed
	Entry        string    `json:"entry,omitempty"`   // metadata offset and position
	Prev         string    `json:"prev"`              // the previous record's Hash
	Hash         string    `json:"hash,omitempty"`
}

// Covers reports whether r.Offsets includes an offset of a partition. That field lists inclusive
// ranges by partition, as in "0:10-19,25 3:7-8", where the partition * stands for any.
func (r *AuditRecord) Covers(partition int32, offset Offset) bool {
	for field := range strings.FieldsSeq(r.Offsets) {
		name, ranges, _ := strings.Cut(field, ":")
		if name != "*" && name != strconv.Itoa(int(partition)) {
			continue
		}
		for text := range strings.SplitSeq(ranges, ",") {
			from, to, _ := strings.Cut(text, "-")
			first, badFirst := strconv.ParseInt(from, 10, 64)
			last, badLast := strconv.ParseInt(cmp.Or(to, from), 10, 64)
			if badFirst == nil && badLast == nil && Offset(first) <= offset && offset <= Offset(last) {
				return true
			}
		}
	}
	return false
}

const auditHashField = `,"hash":"`

// Seal sets r.Hash and returns the record's line.
func (r *AuditRecord) Seal() ([]byte, error) {
	r.Hash = ""
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	r.Hash = fmt.Sprintf("%x", sha256.Sum256(body))
	return append(body[:len(body)-1], auditHashField+r.Hash+`"}`...), nil
}

// An AuditChain verifies consecutive lines of an audit trail. The zero value
// expects record 1. To begin later, set Seq to the number before the first line.
type AuditChain struct {
	Seq  int64 // of the last verified record
	Hash string
}

// Next verifies one line and advances the chain.
func (c *AuditChain) Next(line []byte) error {
	var r AuditRecord
	if json.Unmarshal(line, &r) != nil {
		return fmt.Errorf("the line after record %d is not an audit record", c.Seq)
	}
	body, sealed := bytes.CutSuffix(line, []byte(auditHashField+r.Hash+`"}`))
	switch {
	case !sealed || r.Hash != fmt.Sprintf("%x", sha256.Sum256(append(slices.Clip(body), '}'))):
		return fmt.Errorf("record %d was edited or reformatted: it does not match its hash", r.Seq)
	case r.Seq != c.Seq+1:
		return fmt.Errorf("found record %d where %d was expected: records are missing or out of order", r.Seq, c.Seq+1)
	case r.Prev != c.Hash && (c.Hash != "" || c.Seq == 0):
		return fmt.Errorf("record %d does not link to the one before it: one of them was replaced", r.Seq)
	}
	c.Seq, c.Hash = r.Seq, r.Hash
	return nil
}
