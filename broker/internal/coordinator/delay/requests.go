package delay

import (
	"bytes"
	"cmp"
	"slices"
	"time"
	"unique"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

// Limits per shard.
const (
	maxPages    = 1 << 18
	maxSessions = 1 << 16
)

const listedKeyBytes = 128

var (
	errFull     = &wire.Error{Code: wire.CodeQuota, Message: "the delay coordinator holds as many records as it may", RetryAfter: time.Second}
	errSessions = &wire.Error{Code: wire.CodeBusy, Message: "the delay coordinator has too many recent clients", RetryAfter: time.Second}
	errStale    = wire.Errorf(wire.CodeOutOfOrderSequence, "the session has sent a later request")
	errUnknown  = wire.Errorf(wire.CodeUnknownDelay, "no such record is pending: it was delivered, cancelled or never scheduled")
)

// admit reports whether a request is new. Otherwise it has been answered.
func (m *machine) admit(s wire.DelaySession, done func(wire.ScheduleResponse, error)) bool {
	switch last, known := m.sessions[s.ID]; {
	case !known && len(m.sessions) >= maxSessions:
		done(last.result, errSessions)
	case !known || s.Sequence > last.sequence:
		return true
	case s.Sequence == last.sequence:
		m.shard.Commit(func(err error) { done(last.result, err) })
	default:
		done(last.result, errStale)
	}
	return false
}

func (m *machine) logSession(s wire.DelaySession, result wire.ScheduleResponse) {
	m.sessions[s.ID] = session{s.Sequence, result, m.shard.Now().Mono}
	m.log(shard.Record{Key: sessionKey(s.ID), Value: appendInts(nil, s.Sequence, result.Now, result.First)})
	m.keepTicking()
}

func (m *machine) schedule(s Schedule, txn transaction, done func(wire.ScheduleResponse, error)) {
	if !m.admit(s.Session, done) {
		return
	}
	if why := cmp.Or(m.frozen(s.target()), s.Refusal); why != nil {
		// A successor may have accepted an earlier attempt.
		m.shard.Confirm(func(err error) { done(wire.ScheduleResponse{}, cmp.Or(err, why)) })
		return
	}
	now := m.shard.Now()
	if slices.ContainsFunc(s.Times, func(t wire.DelayTime) bool { return t.Relative && t.Millis > 0 }) {
		lead, why := m.c.delayLead(now.Wall)
		if why != nil {
			m.shard.Confirm(func(err error) { done(wire.ScheduleResponse{}, cmp.Or(err, why)) })
			return
		}
		now.Wall += lead
	}
	// The clock rounds down, so delays count from the next millisecond.
	result := wire.ScheduleResponse{Now: m.c.At(now).Wall + 1, First: int64(m.nextOffset()) * wire.MaxScheduleRecords}
	es, err := s.entries(result)
	if err == nil && len(m.pages) >= maxPages {
		err = errFull
	}
	if err != nil {
		done(result, err)
		return
	}
	t := m.target(s.target())
	m.logSession(s.Session, result)
	m.store(t, unique.Make(Writer{User: s.User}), es, txn)
	if pages := m.staged[txn.producer]; len(es) > 0 && len(pages) > 0 {
		pages[len(pages)-1].joined = s.Txn
	}
	m.shard.Commit(func(err error) {
		if err == nil {
			m.c.scheduled.Add(int64(len(s.Times)))
		}
		done(result, err)
	})
	m.added(t)
}

// entries checks and converts the records. Nothing may pass that a release could
// not encode, since it would block its target.
func (s Schedule) entries(at wire.ScheduleResponse) ([]entry, error) {
	es := make([]entry, 0, len(s.Times))
	bodies := make([]byte, 0, s.Batch.RecordsLength()+8*len(s.Times))
	var decoder wire.Decoder
	defer decoder.Release()
	err := s.Batch.Records(&decoder, func(r *wire.Record) error {
		when, from := s.Times[len(es)], len(bodies)
		if limit := wire.MaxDelay.Milliseconds(); when.Millis < 0 || when.Relative && when.Millis > limit || when.Due(at.Now)-at.Now > limit {
			return wire.Errorf(wire.CodeInvalidDelay, "the delay must be between 0 and %d days", wire.MaxDelay/(24*time.Hour))
		}
		bodies = appendBody(bodies, r)
		es = append(es, entry{rank{when.Due(at.Now), at.First + int64(len(es))}, bodies[from:]})
		return s.checkSize(r, len(bodies)-from)
	})
	if wire.CodeOf(err) == wire.CodeInternal {
		err = wire.Errorf(wire.CodeInvalidBatch, "%v", err)
	}
	return es, err
}

func (s Schedule) checkSize(r *wire.Record, bodyBytes int) error {
	// In a batch of its own, a record takes at least 4 bytes where a body has 8 of time.
	if size := wire.HeaderSize + bodyBytes - 4; size > s.MaxBatchBytes {
		return wire.Errorf(wire.CodeTooLarge, "a delayed record of %d bytes uncompressed; the topic's limit is %d", size, s.MaxBatchBytes)
	}
	size := 0
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if len(r.Headers) > wire.MaxHeaders || size > wire.MaxHeaderBytes {
		return wire.Errorf(wire.CodeTooLarge, "%d headers of %d bytes; the limits are %d and %d", len(r.Headers), size, wire.MaxHeaders, wire.MaxHeaderBytes)
	}
	return nil
}

func (m *machine) list(req wire.ListDelaysRequest, readable func(wire.TopicID) bool) *wire.ListDelaysResponse {
	if req.Search != nil {
		return m.lookup(req)
	}
	resp := new(wire.ListDelaysResponse)
	var pages []*page
	for _, t := range m.targets {
		if t.pending+t.staged == 0 || req.Topic != 0 && req.Topic != t.id.Topic {
			continue
		}
		d := wire.DelayTarget{ID: t.id, Pending: t.pending, Staged: t.staged}
		if t.pending > 0 {
			d.NextDue = t.earliestDue()
		}
		if t.blocked != nil {
			d.Blocked = t.blocked.Error()
		} else if len(t.denials) > 0 {
			d.Blocked = errDenied.Error()
		}
		resp.Targets = append(resp.Targets, d)
		if req.Limit > 0 && (readable == nil || readable(t.id.Topic)) {
			pages = append(pages, t.pages...)
		}
	}
	if req.Limit > 0 {
		resp.Records, resp.Paged = m.earliest(pages, req.After, int(req.Limit))
	}
	return resp
}

// earliest describes the first n pending records of the readable pages that follow after.
// It gives up once it has read wire.MaxListedDelays pages that begin before that.
func (m *machine) earliest(pages []*page, after wire.DelayID, n int) (found []wire.PendingRecord, complete bool) {
	id := func(p *page, r rank) wire.DelayID {
		return wire.DelayID{Target: p.target.id, Due: r.due, Serial: r.serial}
	}
	place := func(id wire.DelayID) int {
		i, _ := slices.BinarySearchFunc(found, id, func(f wire.PendingRecord, id wire.DelayID) int { return f.ID.Compare(id) })
		return i
	}
	pages = slices.DeleteFunc(pages, func(p *page) bool { return id(p, p.last).Compare(after) <= 0 })
	slices.SortFunc(pages, func(a, b *page) int { return id(a, a.head).Compare(id(b, b.head)) })
	var rec wire.Record
	for read, p := range pages {
		if place(id(p, p.head)) == n {
			break
		}
		if read == wire.MaxListedDelays && id(p, p.head).Compare(after) <= 0 {
			return found, false
		}
		if m.load(p) != nil {
			continue
		}
		for _, e := range p.pending(nil) {
			if id(p, e.rank).Compare(after) <= 0 {
				continue
			}
			i := place(id(p, e.rank))
			if i == n {
				break
			}
			e.decode(&rec)
			found = slices.Insert(found[:min(len(found), n-1)], i, wire.PendingRecord{ID: id(p, e.rank),
				Key: bytes.Clone(rec.Key[:min(len(rec.Key), listedKeyBytes)]), ValueBytes: uint32(len(rec.Value))})
		}
	}
	return found, true
}
