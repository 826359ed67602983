package console

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

const (
	maxDeadLetters = 50                      // in one response
	refreshPerMiB  = 2500 * time.Millisecond // of letters that a response has read
)

// A DeadLetterPage lists letters by position, which is oldest first.
type DeadLetterPage struct {
	Group   string       `json:"group"` // that owns the topic; empty: unknown
	Letters []DeadLetter `json:"letters"`
	Next    wire.Offset  `json:"next"` // the position at which the next page begins
	More    bool         `json:"more"`

	// Incomplete means that a limit ended the scan, so older letters may be missing. The
	// next page then needs Resume, the offset before which the log has none of its letters.
	Incomplete    bool        `json:"incomplete"`
	Resume        wire.Offset `json:"resume,omitempty"`
	RefreshMillis int64       `json:"refresh_ms"` // the pause before a page may ask again

	Undecoded recordfilter.Undecided `json:"undecoded,omitzero"` // as in a RecordPage
}

// A DeadLetter is the preview of a record and of the teralog.* headers that
// describe its origin and failure.
type DeadLetter struct {
	Position wire.Offset       `json:"offset"`    // its first offset, which actions select it by
	StoredAt int64             `json:"stored_at"` // its first append time, in Unix milliseconds
	Edited   bool              `json:"edited,omitempty"`
	Key      *Bytes            `json:"key"`
	Value    *Bytes            `json:"value"`
	History  map[string]string `json:"history"`

	offset wire.Offset // where it is stored now
}

func (l DeadLetter) compare(other DeadLetter) int {
	return cmp.Or(cmp.Compare(l.Position, other.Position), cmp.Compare(l.StoredAt, other.StoredAt))
}

// A letterList keeps the first letters from a position on, in whatever order it meets them.
type letterList struct {
	topic    string
	from     wire.Offset
	selector *recordfilter.Selector
	origins  map[letterOrigin]bool // empty: all
	inOrder  bool                  // no letter has been rewritten

	letters []DeadLetter
	rest    wire.Offset // the lowest offset of a letter for a later page, or noOffset
}

// A letterOrigin is the place of the record that has become a letter.
type letterOrigin struct {
	partition int32
	offset    wire.Offset
}

// originsParam reads a list such as 0@7,1@12.
func (q *Query) originsParam() map[letterOrigin]bool {
	all := map[letterOrigin]bool{}
	if q.Text("origins") == "" {
		return all
	}
	for text := range strings.SplitSeq(q.Text("origins"), ",") {
		before, after, _ := strings.Cut(text, "@")
		partition, partitionErr := strconv.ParseUint(before, 10, 31)
		offset, offsetErr := strconv.ParseUint(after, 10, 63)
		if partitionErr != nil || offsetErr != nil {
			q.fail("origins has %.40q; expected a list of PARTITION@OFFSET, such as 0@7,1@12", text)
		}
		all[letterOrigin{int32(partition), wire.Offset(offset)}] = true
	}
	return all
}

const noOffset wire.Offset = math.MaxInt64

func (b *Broker) listDeadLetters(q *Query) (any, error) {
	page := new(DeadLetterPage)
	list := letterList{from: wire.Offset(q.Number("offset", 0, math.MaxInt64, 0)), selector: q.filterParam(recordfilter.Letter), letters: []DeadLetter{}, rest: noOffset}
	list.origins = q.originsParam()
	resume := wire.Offset(q.Number("resume", 0, math.MaxInt64, 0))
	return page, b.withTopic(q, func(t *coord.Topic) error {
		handled := b.handledLetters(q, t) // first, so that the reader covers the copies of those that stayed
		r, err := q.ops.OpenReader(t, 0)
		if err != nil {
			return err
		}
		list.topic, list.inOrder = t.Name, max(r.Start, handled) == 0
		scan := b.newLetterScan(q)
		end, err := scan.each(r, max(list.from, resume, handled), list.add)
		*page = list.page(scan.stopped)
		if page.More && (scan.stopped || resume > 0) {
			page.Resume = min(list.rest, end)
		}
		page.Group = b.groupOf(t.Name)
		page.RefreshMillis = refreshPerMiB.Milliseconds() * int64(max(scan.bytes>>20, 1))
		for _, l := range page.Letters {
			q.ops.Reveal(0, l.offset, l.Key.shown()+l.Value.shown())
		}
		return err
	})
}

// handledLetters returns how far redrives have come, or 0 if that is unknown. The letters before
// that offset stay in their topic until a redrive trims it.
func (b *Broker) handledLetters(q *Query, t *coord.Topic) wire.Offset {
	if !wire.IsDeadLetterTopic(t.Name) || !q.Caller.May(wire.OpDescribe, wire.ResourceGroup, t.Name) {
		return 0
	}
	offsets, err := b.fetchOffsets(q, t.Name, wire.PartitionID{Topic: t.ID})
	if err != nil {
		return 0
	}
	return max(offsets[0].Offset, 0)
}

func (list *letterList) add(stored storedLetter) error {
	l := DeadLetter{Position: stored.position, StoredAt: stored.storedAt, offset: stored.Offset}
	place, copied := slices.BinarySearchFunc(list.letters, l, DeadLetter.compare)
	switch {
	case l.Position < list.from || copied:
		return nil
	case place == maxDeadLetters:
		list.rest = min(list.rest, l.offset)
		if list.inOrder {
			return errEnough
		}
		return nil
	}
	record := &recordfilter.Record{Record: *stored.Record, Topic: list.topic}
	record.Offset = l.Position
	if e, sealed := handlertopic.Open(*stored.Record); sealed {
		record, l.Edited = &recordfilter.Record{Record: e.Record, Topic: e.Topic, Partition: e.Partition, Reason: e.Reason}, e.Edited
	}
	if len(list.origins) > 0 && !list.origins[letterOrigin{record.Partition, record.Offset}] {
		return nil
	}
	if selected, err := list.selector.Selects(record); !selected {
		return Unavailable(err)
	}
	key, value := subjects(list.topic, stored.Headers)
	l.Key = previewDecoded(list.selector.Decoder, key, record.Key, maxKeyBytes)
	l.Value = previewDecoded(list.selector.Decoder, value, record.Value, maxKeyBytes)
	l.History = historyOf(stored.Headers)
	if list.letters = slices.Insert(list.letters, place, l); len(list.letters) > maxDeadLetters {
		list.rest = min(list.rest, list.letters[maxDeadLetters].offset)
		list.letters = list.letters[:maxDeadLetters]
	}
	return nil
}

// page returns the result of a scan that has ended, or was stopped by a limit.
func (list *letterList) page(stopped bool) DeadLetterPage {
	page := DeadLetterPage{Letters: list.letters, Next: list.from, More: list.rest != noOffset || stopped, Incomplete: stopped, Undecoded: list.selector.Undecided}
	if n := len(list.letters); n > 0 && (list.rest != noOffset || !stopped) { // otherwise the unread part may have older letters
		page.Next = list.letters[n-1].Position + 1
	}
	return page
}

// historyOf returns the headers that a handler adds to a retry or a dead letter.
func historyOf(headers []wire.Header) map[string]string {
	history := map[string]string{}
	for _, h := range headers { // a handler's come last
		if name, ok := bytes.CutPrefix(h.Key, []byte("teralog.")); ok {
			history[string(name)] = string(h.Value)
		}
	}
	return history
}
