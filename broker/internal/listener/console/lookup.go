package console

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

const (
	maxLookups     = 8           // at once
	maxLookupTime  = time.Second // of a request, after which no round begins
	maxLookupBytes = 4 << 20     // of a response, which the last record may exceed
	maxOpenRanges  = 64
)

var errStalled error = &wire.Error{Code: wire.CodeBusy, Message: "the next records cannot be read yet", RetryAfter: time.Second}

// A LookupPage is one response of a look-up.
type LookupPage struct {
	Records  []any   `json:"records"`
	Resume   string  `json:"resume,omitempty"` // continues the look-up; empty: it has ended
	Complete bool    `json:"complete"`         // it has ended, and none of its pages had a gap
	Progress float64 `json:"progress"`         // from 0 to 1
	Indexed  bool    `json:"indexed"`          // the topic's settings index one of the conditions
	Now      int64   `json:"now"`              // when the request began, in Unix milliseconds
	From     int64   `json:"from,omitempty"`   // the start of the window, likewise
	To       int64   `json:"to,omitempty"`     // its end
	Framed   bool    `json:"framed,omitempty"` // the key is also searched for in the schema registry's framing

	Waiting string `json:"waiting,omitempty"` // an open transaction that the look-up has to wait for

	// The gaps of this page.
	Damaged     []Unreadable           `json:"damaged"`
	Offline     []node.OfflineReplica  `json:"offline"`
	KeysUnknown string                 `json:"keys_unknown,omitempty"` // why the key was not searched for in the schema registry's framing
	Undecoded   recordfilter.Undecided `json:"undecoded,omitzero"`     // as in a RecordPage
}

func (b *Broker) lookupRoutes() []Route {
	common := []string{"topic", "key", "header", "filter", "encoding", "key-topic", "limit", "resume"}
	all := slices.Concat(common, []string{"from", "to", "clock", "isolation", "form"})
	return []Route{
		{Path: "/api/lookup", Params: all, Repeats: "header", Serve: b.serveLookup(recordfilter.Stored, lookupRecords)},
		{Path: "/api/lookup/delays", Params: common, Repeats: "header", Serve: b.serveLookup(recordfilter.Delayed, lookupDelays)},
		{Path: "/api/lookup/related", Params: []string{"topic", "partition", "resume"}, Repeats: "partition", Serve: b.listRelated},
		{Path: "/api/lookup/states", Params: []string{"topic", "group", "record"}, Repeats: "record", Serve: b.listStates},
	}
}

// A lookup is one request's part of a search for exact matches. Unlike a search, it has
// the leaders do the work, as the caller.
type lookup struct {
	lookupCursor
	b        *Broker
	q        *Query
	topic    *coord.Topic
	filter   wire.Filter // with the current form of the key
	keys     lookupKeys
	selector *recordfilter.Selector // the conditions that leaders cannot apply
	limit    int
	deadline time.Duration

	searched     *coord.Topic // topic, or that of the delay coordinator, as of this round
	found, bytes int
	steps        int   // counts changes to the cursor
	refusal      error // ends the request, but leaves no gap
	page         LookupPage
}

func (b *Broker) serveLookup(kind recordfilter.Kind, serve func(*lookup) error) func(*Query) (any, error) {
	return func(q *Query) (any, error) {
		return b.withLookup(q, func(l *lookup) (any, error) {
			l.selector = q.filterParam(kind)
			if err := l.findKeys(); err != nil {
				return nil, err
			}
			if err := l.begin(); err != nil {
				return nil, err
			}
			l.page.From, l.page.Framed = max(l.from, 0), len(l.keys.forms) > 1
			if l.to != noTo {
				l.page.To = l.to
			}
			return &l.page, l.eachKey(serve)
		})
	}
}

// withLookup admits a look-up, and calls serve with its topic and filter.
func (b *Broker) withLookup(q *Query, serve func(*lookup) (any, error)) (any, error) {
	if why := b.recordsHidden(q.request); why != "" {
		return nil, &wire.Error{Code: wire.CodeUnsupported, Message: why}
	}
	if err := b.lookups.Acquire(q.Context()); err != nil {
		return nil, err
	}
	defer b.lookups.Release()
	now := b.Now()
	l := &lookup{b: b, q: q, filter: parseFilter(q), selector: q.Selector(recordfilter.Delayed, nil), deadline: now.Mono + maxLookupTime,
		page: LookupPage{Records: []any{}, Now: now.Wall, Damaged: []Unreadable{}, Offline: []node.OfflineReplica{}}}
	l.refreshMetadata()
	var err error
	if l.topic, err = b.topic(q); err != nil {
		return nil, err
	}
	return serve(l)
}

// refreshMetadata learns of partitions and leaders that other brokers know already.
func (l *lookup) refreshMetadata() {
	ctx, cancel := context.WithTimeout(l.q.Context(), maxLookupTime/2)
	defer cancel()
	call := l.b.Ops.Begin(ctx, l.q.Caller, l.q.Op)
	_ = call.Confirm() // reads go on without a controller
}

// run calls round, which advances the open ranges of a topic, until the request has done its share.
func (l *lookup) run(id wire.TopicID, round func()) error {
	if l.q.err != nil {
		return l.q.err
	}
	for before := -1; ; {
		if l.searched = l.b.Image().TopicByID(id); l.searched == nil {
			return wire.Errorf(wire.CodeUnknownTopic, "the topic %q has been deleted", l.topic.Name)
		}
		partitions := int64(len(l.searched.Partitions))
		if l.next > partitions { // the cursor is from a broker with newer metadata
			return errStalled
		}
		l.open = slices.DeleteFunc(l.open, func(r *lookupRange) bool { return r.at >= r.stop })
		for ; l.next < partitions && len(l.open) < maxOpenRanges; l.next++ {
			l.open = append(l.open, &lookupRange{partition: int32(l.next), stop: unresolved})
		}
		if len(l.open) == 0 || l.steps == before || l.steps > 0 && l.spent() {
			return l.finish()
		}
		before = l.steps
		round()
	}
}

// selects applies the selector. If the registry fails, the request ends before the record.
func (l *lookup) selects(r *recordfilter.Record) (selected, goesOn bool) {
	selected, err := l.selector.Selects(r)
	l.gaps += l.selector.Undecided.Records - l.page.Undecoded.Records
	l.page.Undecoded = l.selector.Undecided
	if err != nil {
		l.refusal = Unavailable(err)
	}
	return selected, err == nil
}

func (l *lookup) full() bool { return l.found >= l.limit || l.bytes >= maxLookupBytes }

func (l *lookup) spent() bool {
	return l.full() || l.refusal != nil || l.b.Now().Mono > l.deadline || l.q.Context().Err() != nil ||
		len(l.page.Damaged)+len(l.page.Offline) >= maxSearchErrors
}

func (l *lookup) finish() error {
	switch {
	case l.refusal != nil && (l.steps == 0 || errors.Is(l.refusal, wire.CodeDenied)):
		return l.refusal
	case len(l.open) == 0:
		l.page.Complete = l.gaps == 0
	case l.steps == 0 && l.page.Waiting != "":
		return &wire.Error{Code: wire.CodeBusy, Message: l.page.Waiting, RetryAfter: time.Second}
	case l.steps == 0:
		return errStalled
	default:
		l.page.Resume = l.encode(l.seed())
	}
	l.page.Progress = l.progress(len(l.searched.Partitions))
	return nil
}

func (l *lookup) leader(r *lookupRange) wire.NodeID { return l.searched.Partitions[r.partition].Leader }

func (l *lookup) advance(r *lookupRange, to wire.Offset) {
	if to > r.at {
		r.at = to
		l.steps++
	}
}

// fail gives up the rest of a range, unless another attempt can succeed.
func (l *lookup) fail(r *lookupRange, err error) {
	switch wire.CodeOf(err) {
	case wire.CodeQuota, wire.CodeBusy, wire.CodeDenied, wire.CodeUnauthenticated:
		l.refusal = err
		return
	}
	if t := l.b.Image().TopicByID(l.searched.ID); t != nil && t.Partitions[r.partition].Leader != l.leader(r) {
		return
	}
	l.page.Offline = append(l.page.Offline, node.OfflineReplica{Topic: l.searched.Name, Partition: r.partition, Why: err.Error()})
	l.gaps++
	l.advance(r, r.stop)
}

// skipDamage moves a range to the end of unreadable offsets.
func (l *lookup) skipDamage(r *lookupRange, to wire.Offset, why string) {
	l.page.Damaged = append(l.page.Damaged, Unreadable{r.partition, r.at, to, why})
	l.gaps++
	l.advance(r, to)
}
