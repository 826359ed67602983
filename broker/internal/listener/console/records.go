package console

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxRecords  = 200 // in one response
	maxSearches = 2   // at once
)

// A RecordPage is the result of a search. Across all partitions, Partition and
// the four offsets are -1.
type RecordPage struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Start     wire.Offset  `json:"start"`
	Committed wire.Offset  `json:"committed"`
	From      wire.Offset  `json:"from"` // the range searched; To is exclusive
	To        wire.Offset  `json:"to"`
	Looked    int64        `json:"looked"` // records examined
	Records   []Record     `json:"records"`
	Damaged   []Unreadable `json:"damaged"`
	Stopped   bool         `json:"stopped"` // a limit on work ended the search early

	Indexed bool                  `json:"indexed,omitempty"` // the key index ruled out records, which Looked leaves out
	Resume  string                `json:"resume,omitempty"`  // continues a search across partitions; empty: complete
	Offline []node.OfflineReplica `json:"offline,omitempty"` // partitions that could not be searched
	Waiting string                `json:"waiting,omitempty"` // an open transaction whose matches are left out

	Time       int64 `json:"time,omitempty"`       // what the parameter time stands for, in Unix milliseconds
	Unsearched int64 `json:"unsearched,omitempty"` // partitions that only a later page begins

	Undecoded recordfilter.Undecided `json:"undecoded,omitzero"` // the records that are left out, since the conditions could not be evaluated
}

// Unreadable is a range of offsets that a search skipped. To is exclusive.
type Unreadable struct {
	Partition int32       `json:"partition"`
	From      wire.Offset `json:"from"`
	To        wire.Offset `json:"to"`
	Why       string      `json:"why"`
}

// recordsHidden returns why the http-records setting hides records from r, or "".
func (b *Broker) recordsHidden(r *http.Request) string {
	switch {
	case b.Records == "off":
		return "records are hidden: http-records = off"
	case b.Records == "on":
	case b.Records == "local":
		if !viaLoopback(r) {
			return "records are shown only on loopback connections: http-records = local"
		}
	case !b.Logins: // a loopback connection may come from a proxy
		return "records are hidden, because this broker has no logins; set auth or http-records, or use teralog dev"
	}
	return ""
}

// withTopic calls read with the queried topic, if its records may be read now.
func (b *Broker) withTopic(q *Query, read func(*coord.Topic) error) error {
	if why := b.recordsHidden(q.request); why != "" {
		return &wire.Error{Code: wire.CodeUnsupported, Message: why}
	}
	if err := b.searches.Acquire(q.Context()); err != nil {
		return err
	}
	defer b.searches.Release()
	t, err := b.topic(q)
	if err != nil {
		return err
	}
	return q.ops.ReadTopic(t, read)
}

// searchRecords answers /api/records. A filter without a partition, or
// partition=all, searches the whole topic.
func (b *Broker) searchRecords(q *Query) (any, error) {
	s := &search{
		ops: &q.ops, now: b.Now, ctx: q.Context(), deadline: b.Now().Mono + maxSearchTime,
		decoder: q.decoder, origin: parseOrigin(q, b.Now()), limit: int(q.Number("limit", 1, maxRecords, 50)),
		page: RecordPage{Topic: q.Text("topic"), Partition: -1, Start: -1, Committed: -1, From: -1, To: -1, Records: []Record{}, Damaged: []Unreadable{}},
	}
	s.selector, s.committed = q.filterParam(recordfilter.Stored), readsCommitted(q)
	s.selector.Filter = append(patterns(q.Text("key"), q.Text("value"), q.Text("header")), s.selector.Filter...)
	if s.origin.param == "time" {
		s.page.Time = s.origin.value
	}
	var run func(*coord.Topic) error
	if p := q.Text("partition"); p == "all" || p == "" && len(s.selector.Filter) > 0 {
		cursor := parseCursor(q)
		run = func(t *coord.Topic) error { return s.allPartitions(t, cursor) }
	} else {
		partition := q.Number("partition", 0, math.MaxInt32, 0)
		run = func(t *coord.Topic) error { return s.onePartition(t, partition) }
	}
	return &s.page, b.withTopic(q, func(t *coord.Topic) error {
		if s.origin.param == "letter" {
			r, err := q.ops.OpenReader(t, 0)
			if err != nil {
				return err
			}
			at, err := b.findLetter(q, r, wire.Offset(s.origin.value))
			if err != nil {
				return err
			}
			s.origin = origin{"offset", int64(at)}
		}
		defer s.reveal()
		s.exact = s.indexedParts(t)
		err := run(t)
		s.page.Undecoded = s.selector.Undecided
		return err
	})
}

func (s *search) reveal() {
	for _, r := range s.page.Records {
		s.ops.Reveal(r.Partition, r.Offset, r.shown())
	}
}

// An origin says where a search begins, and in which direction it goes.
type origin struct {
	param string // offset, before, time, letter, or empty for the log start
	value int64
}

func parseOrigin(q *Query, now mem.Now) (o origin) {
	for _, param := range []string{"offset", "before", "time", "letter"} {
		var err error
		switch {
		case q.Text(param) == "":
			continue
		case o.param != "":
			q.fail("offset, before, time and letter exclude each other; give one of them")
		case param != "time":
			o.value = q.Number(param, 0, math.MaxInt64, 0)
		default:
			if o.value, err = units.ParseTime(q.Text(param), time.UnixMilli(now.Wall)); err != nil {
				q.fail("%v", err)
			}
		}
		o.param = param
	}
	return o
}

func (o origin) backward() bool { return o.param == "before" }

func (o origin) resolve(r *ops.Reader) (wire.Offset, error) {
	switch o.param {
	case "offset":
		return wire.Offset(o.value), nil
	case "before":
		return min(wire.Offset(o.value), r.End), nil
	case "time":
		at, err := r.Offset(wire.AtEventTime, o.value)
		if at < 0 {
			at = r.End
		}
		return min(at, r.End), err
	}
	return r.Start, nil
}

var errNotFramed = errors.New("it names no schema, or schema-registry is not set")

// download answers /api/value with a record's value, key or header value, as it is stored or decoded.
func (b *Broker) download(w http.ResponseWriter, q *Query) error {
	partition, at := q.Number("partition", 0, math.MaxInt32, 0), wire.Offset(q.Number("offset", 0, math.MaxInt64, -1))
	part, header := q.OneOf("part", "value", "key", "header"), int(q.Number("header", 0, math.MaxInt32, 0))
	letter := wire.Offset(q.Number("letter", 0, math.MaxInt64, -1))
	if (at < 0) == (letter < 0) {
		q.fail("offset is required, or else letter")
	}
	decoded := q.OneOf("form", "stored", "json") == "json"
	var body []byte
	of := schemaregistry.Subject{Key: part == "key"}
	err := b.withTopic(q, func(t *coord.Topic) error {
		r, err := q.ops.OpenReader(t, partition)
		if err == nil && letter >= 0 {
			at, err = b.findLetter(q, r, letter)
		}
		if err == nil {
			body, of.Topic, err = field(r, t.Name, at, part, header, letter >= 0)
		}
		if err == nil {
			q.ops.Reveal(r.ID.Partition, at, len(body))
		}
		return err
	})
	if err != nil {
		return err
	}
	if decoded {
		r := q.decoder.Decode(of, body)
		if r.JSON == nil {
			return wire.Errorf(wire.CodeInvalidRequest, "the %s cannot be decoded: %v", part, cmp.Or(r.Err, errNotFramed))
		}
		body, part = r.JSON, part+".json"
	}
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s-%d-%d.%s"`, q.Text("topic"), partition, at, part))
	h.Set("Cache-Control", "no-store")
	w.Write(body)
	return nil
}

// field returns a copy of one part of the record at an offset of a topic, and the record's handlertopic.Origin.
// With original, that of a dead letter is the part as its handler saw it.
func field(r *ops.Reader, topic string, at wire.Offset, part string, header int, original bool) (body []byte, origin string, _ error) {
	pick := func(rec *wire.Record) error {
		origin = handlertopic.Origin(topic, rec.Headers)
		if e, sealed := handlertopic.Open(*rec); sealed && original {
			rec = &e.Record
		}
		switch {
		case part == "key":
			body = slices.Clone(rec.Key)
		case part == "value":
			body = slices.Clone(rec.Value)
		case header < len(rec.Headers):
			body = slices.Clone(rec.Headers[header].Value)
		default:
			return wire.Errorf(wire.CodeOutOfRange, "the record has %d headers, counted from 0; there is no %d", len(rec.Headers), header)
		}
		return nil
	}
	err := visitRecord(r, at, pick)
	return body, origin, err
}

// visitRecord passes the record at an offset to visit.
func visitRecord(r *ops.Reader, at wire.Offset, visit func(*wire.Record) error) error {
	if at < r.Start || at >= r.End {
		return outOfRange(r, at)
	}
	pick := func(_ wire.Batch, rec *wire.Record) error {
		if rec.Offset != at {
			return nil
		}
		return cmp.Or(visit(rec), errEnough)
	}
	if _, _, err := r.Batches(at, 1, func(b []byte) error { return eachRecord(b, pick) }); err != errEnough {
		return cmp.Or(err, wire.Errorf(wire.CodeOutOfRange, "there is no record at offset %d", at))
	}
	return nil
}

// eachRecord visits the records of uncompressed batches, except transaction markers.
func eachRecord(batches []byte, visit func(wire.Batch, *wire.Record) error) error {
	var d wire.Decoder
	defer d.Release()
	for batch, err := range wire.Batches(batches) {
		if err == nil && !batch.Control() {
			err = batch.Records(&d, func(r *wire.Record) error { return visit(batch, r) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func outOfRange(r *ops.Reader, at wire.Offset) error {
	return wire.Errorf(wire.CodeOutOfRange, "offset %d is outside %d to %d", at, r.Start, r.End)
}
