package delay

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// maxStepBytes ends an intake step; its last record may add wire.MaxScheduleBytes.
const maxStepBytes = 1 << 20

// maxAppendLead is how far the brokers' times can differ. An append time further ahead is
// left from a clock that has been set back, since append times never decrease.
const maxAppendLead = 2 * time.Second

var errStepFull = errors.New("the step is full")

// A step is the records that one atomic append takes from a delay topic.
type step struct {
	next           position
	valid, invalid []entry
	writer         Writer
	bytes          int
	firstSerial    int64
	maxBatchBytes  int               // of the target
	clock          func(int64) int64 // see Config.Clock
	now            int64             // by that clock
	appended       int64             // of the last record, likewise
	firstAppended  int64
	appendTimes    []int64 // of the entries, by serial

	delayLead   func(wire.Batch) (int64, error) // may be nil
	lead        int64                           // for the current batch
	leadUnknown error

	until          wire.Offset // where the step must end; 0: anywhere
	keys           []wire.CancelledKey
	below          []int64 // for each key, the serial of the next record
	firstTombstone int64   // its append time
	lastTombstone  int64   // likewise
}

// read adds the committed records from s.next on, as far as they fit.
func (s *step) read(r *wire.FetchResult) error {
	var decoder wire.Decoder
	defer decoder.Release()
	for b, err := range wire.Batches(r.Data) {
		if err == nil {
			err = b.Verify()
		}
		if err != nil || s.full() {
			return err
		}
		if s.delayLead != nil {
			s.lead, s.leadUnknown = s.delayLead(b)
		}
		if !b.Control() && !slices.ContainsFunc(r.Aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
			err = b.Records(&decoder, func(rec *wire.Record) error { return s.add(b, rec) })
		}
		if errors.Is(err, errStepFull) {
			return nil
		}
		if err == errClockStep {
			return err
		}
		if err != nil { // only validate=header lets such a batch in
			s.reject(wire.Record{Offset: s.next.offset, Time: b.AppendTime()}, err)
		}
		s.next = position{b.NextOffset(), b.LeaderEpoch()}
	}
	return nil
}

func (s *step) count() int64 { return int64(len(s.valid) + len(s.invalid)) }

func (s *step) full() bool {
	return s.bytes >= maxStepBytes || s.count() >= wire.MaxScheduleRecords-1 || len(s.keys) == wire.MaxCancelledKeys ||
		s.until > 0 && s.next.offset >= s.until
}

func (s *step) add(b wire.Batch, rec *wire.Record) error {
	switch {
	case rec.Offset < s.next.offset:
		return nil
	case s.full():
		return errStepFull
	case s.leadUnknown != nil && slices.ContainsFunc(rec.Headers, func(h wire.Header) bool { return string(h.Key) == delayHeader }):
		return s.leadUnknown
	}
	body := appendBody(nil, rec)
	appended := b.AppendTime()
	if s.clock != nil {
		appended = s.clock(appended)
	}
	if appended > s.now+maxAppendLead.Milliseconds() {
		appended = s.now
	}
	due, err := dueTime(rec.Headers, appended+s.lead)
	s.firstAppended, s.appended = cmp.Or(s.firstAppended, appended), appended
	switch tooLarge := (Schedule{MaxBatchBytes: min(s.maxBatchBytes, wire.MaxScheduleBytes)}).checkSize(rec, len(body)); {
	case err == errNoHeader && rec.Value == nil && rec.Key != nil && tooLarge == nil:
		s.addTombstone(rec)
	case err != nil || tooLarge != nil:
		s.reject(*rec, cmp.Or(err, tooLarge))
	default:
		s.valid = append(s.valid, s.entry(due, body))
	}
	s.next = position{rec.Offset + 1, b.LeaderEpoch()}
	return nil
}

// dueAtOnce is the due time of undeliverable records. One read from a clock that is
// ahead would hold them back once the clock is corrected.
const dueAtOnce = 0

// reject adds an undeliverable record with the reason. If no release could encode
// that, only the reason remains.
func (s *step) reject(rec wire.Record, why error) {
	notes := []wire.Header{{Key: []byte(errorHeader), Value: []byte(why.Error())}, {Key: []byte(offsetHeader), Value: fmt.Append(nil, int64(rec.Offset))}}
	rec.Headers = slices.Concat(rec.Headers, notes)
	body := appendBody(nil, &rec)
	if (Schedule{MaxBatchBytes: wire.MaxScheduleBytes}).checkSize(&rec, len(body)) != nil {
		body = appendBody(nil, &wire.Record{Time: rec.Time, Headers: notes})
	}
	s.invalid = append(s.invalid, s.entry(dueAtOnce, body))
}

func (s *step) entry(due int64, body []byte) entry {
	s.bytes += len(body)
	s.appendTimes = append(s.appendTimes, s.appended)
	return entry{rank{due, s.firstSerial + s.count()}, body}
}
