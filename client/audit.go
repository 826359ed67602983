package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const auditPoll = 250 * time.Millisecond

// AuditOptions select a part of the audit trail. The zero value selects all that it holds now.
type AuditOptions struct {
	// Start is the sequence number of the first record. If that one is gone, the next is first.
	Start int64
	// Since lets older records be skipped.
	Since time.Time
	// Follow waits for new records, through outages, until the context ends.
	Follow bool
}

// ScanAudit is Client.ReadAudit with a position. It visits each sequence number at most
// once and in ascending order, so a caller resumes by giving the next one as Start.
func (o Operator) ScanAudit(ctx context.Context, opts AuditOptions, visit func(line []byte) error) error {
	s := auditScan{c: o.Client, AuditOptions: opts, at: -1}
	s.visit = func(line []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return visit(line)
	}
	for {
		resp, err := s.read(ctx)
		switch {
		case err == nil:
			if err := s.take(resp); err != nil {
				return err
			}
		case wire.CodeOf(err) == wire.CodeOutOfRange: // retention or a loss has moved the bounds
			s.at, s.rewound = -1, false
		case !opts.Follow || !s.begun || ctx.Err() != nil || !transient(err):
			return err
		}
		if !opts.Follow && s.at >= s.end {
			return nil
		}
		if (err != nil || len(resp.Lines) == 0) && !task.Sleep(ctx, auditPoll) {
			return ctx.Err()
		}
	}
}

// transient reports whether a later request may succeed.
func transient(err error) bool {
	return retry.Judge(err).Again && !errors.Is(err, ErrClosed) && !errors.Is(err, ErrOtherCluster)
}

// An auditScan finds sequence numbers in the audit topic. Record n is at offset n-1, or lower
// by the number of records that were lost before it.
type auditScan struct {
	c            *Client
	AuditOptions // Start is the next record to visit
	visit        func([]byte) error

	begun    bool        // the cluster has responded
	at       wire.Offset // of the next read; -1: the bounds are not known
	low, end wire.Offset // the bounds
	rewound  bool        // no record from Start on lies before at
}

func (s *auditScan) read(ctx context.Context) (*wire.ReadAuditResponse, error) {
	resp := new(wire.ReadAuditResponse)
	return resp, s.c.askAny(ctx, &wire.ReadAuditRequest{From: s.at, Since: max(s.Since.UnixMilli(), 0)}, resp)
}

// take visits the new records of a page, and chooses the next.
func (s *auditScan) take(page *wire.ReadAuditResponse) error {
	if page.End == 0 && !page.Enabled {
		return ErrAuditOff
	}
	lines := slices.Collect(bytes.Lines(page.Lines))
	first, bounds := page.Next-wire.Offset(len(lines)), s.at < 0
	if s.begun = true; bounds {
		if s.low, s.end = first, page.End; page.End == 0 { // nothing is recorded since that time
			s.end = -1
			return nil
		}
	}
	s.at = page.Next
	for i, line := range lines {
		var r struct{ Seq int64 }
		if json.Unmarshal(line, &r) != nil {
			return wire.Errorf(wire.CodeCorrupt, "the audit record at offset %d is malformed", first+wire.Offset(i))
		}
		if i == 0 && r.Seq > s.Start && s.Start > 0 && first > s.low && !s.rewound {
			s.at, s.rewound = max(first-wire.Offset(r.Seq-s.Start), s.low), true
			return nil
		}
		if r.Seq < s.Start {
			continue
		}
		if err := s.visit(line[:len(line)-1]); err != nil {
			return err
		}
		s.Start, s.rewound = r.Seq+1, false
	}
	if bounds { // the last record at the latest, since a loss may have shifted those before it
		s.at = max(s.at, min(wire.Offset(s.Start-1), page.End-1))
	}
	return nil
}

// ProbeHiddenAuditHeads fails if AuditHeads may lack heads that delete markers hide, as it does on a
// versioned bucket without s3:ListBucketVersions.
func (o Operator) ProbeHiddenAuditHeads(ctx context.Context) error {
	return o.manage(ctx, 0, manageapi.AuditHeads, manageapi.HiddenHeadsProbe, new([]wire.AuditChain))
}

// AuditHeads returns the ends of the audit chain that the cluster has written to its object
// store, about one a minute. A whole trail that is read afterwards contains each of them.
// There are none without a store, or once retention has removed every record.
func (o Operator) AuditHeads(ctx context.Context) (all []wire.AuditChain, _ error) {
	for page := 0; ; page++ {
		var heads []wire.AuditChain
		if err := o.manage(ctx, 0, manageapi.AuditHeads, page, &heads); err != nil {
			return nil, err
		}
		if len(heads) == 0 {
			break
		}
		all = append(all, heads...)
	}
	if len(all) == 0 {
		return nil, nil
	}
	var trail wire.ReadAuditResponse
	if err := o.askAny(ctx, &wire.ReadAuditRequest{From: -1}, &trail); err != nil {
		return nil, err
	}
	expired := func(h wire.AuditChain) bool {
		return len(trail.Lines) == 0 && trail.Next == trail.End && h.Seq <= int64(trail.End)
	}
	return slices.DeleteFunc(slices.Compact(all), expired), nil // a page that is gone repeats the next head
}
