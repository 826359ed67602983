package console

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/wire"
)

// MaxValueBytes is how much of a value a preview holds. /api/value serves the
// rest.
const MaxValueBytes = 4 << 10

const (
	maxKeyBytes    = 1 << 10
	maxHeaderBytes = 4 << 10 // names and values together
	maxHeaders     = 32
)

// A Record is the preview of a record. Null keys and values stay null.
type Record struct {
	Partition   int32       `json:"partition"`
	Offset      wire.Offset `json:"offset"`
	Time        int64       `json:"time"` // Unix milliseconds
	Key         *Bytes      `json:"key"`
	Value       *Bytes      `json:"value"`
	Headers     []Header    `json:"headers"`
	HeadersLeft int         `json:"headers_left"` // omitted from Headers

	Transaction string `json:"transaction,omitempty"` // its outcome; empty: it is in none
	producer    wire.ProducerID

	// In a dead-letter topic, the Position and StoredAt of a DeadLetter.
	Letter   *wire.Offset `json:"letter,omitempty"`
	StoredAt int64        `json:"stored_at,omitempty"`

	// Only look-ups set these.
	AppendTime int64             `json:"append_time,omitempty"`
	History    map[string]string `json:"history,omitempty"`  // as in a DeadLetter
	KeyHash    string            `json:"key_hash,omitempty"` // of the whole key, as queues store it; empty for a null key
}

// in notes what the record's batch says of it, such as its transaction for markOutcomes.
func (r Record) in(batch wire.Batch) Record {
	if r.Letter != nil {
		r.StoredAt = cmp.Or(r.StoredAt, batch.AppendTime())
	}
	if batch.Transactional() {
		r.Transaction = txnUnknown
		r.producer, _, _ = batch.Producer()
	}
	return r
}

// A Header is the preview of a record header.
type Header struct {
	Name  Bytes  `json:"name"`
	Value *Bytes `json:"value"`
}

// Bytes is a prefix of a byte string, as text if printable and otherwise as
// hexadecimal.
type Bytes struct {
	Text *string `json:"text,omitempty"`
	Hex  string  `json:"hex,omitempty"`
	Size int     `json:"size"` // of the whole string
	Cut  bool    `json:"cut,omitempty"`

	// With a schema registry, a framed key or value has one of these.
	Decoded   *Decoded `json:"decoded,omitempty"`
	Undecoded string   `json:"undecoded,omitempty"` // the reason
}

// shown returns how many stored bytes the preview reveals. b may be nil.
func (b *Bytes) shown() int {
	switch {
	case b == nil:
		return 0
	case b.Decoded != nil: // its fields can come from any part
		return b.Size
	case b.Text != nil:
		return len(*b.Text)
	}
	return hex.DecodedLen(len(b.Hex))
}

// shown returns how many bytes of the key, the value and the headers the preview holds.
func (r Record) shown() int {
	n := r.Key.shown() + r.Value.shown()
	for _, h := range r.Headers {
		n += h.Name.shown() + h.Value.shown()
	}
	return n
}

func newRecord(d *schemaregistry.Decoder, topic string, partition int32, r *wire.Record) Record {
	key, value := subjects(topic, r.Headers)
	s := Record{
		Partition: partition, Offset: r.Offset, Time: r.Time, Headers: []Header{},
		Key: previewDecoded(d, key, r.Key, maxKeyBytes), Value: previewDecoded(d, value, r.Value, MaxValueBytes),
	}
	if wire.IsDeadLetterTopic(topic) {
		position, storedAt := handlertopic.First(r, 0)
		s.Letter, s.StoredAt = &position, storedAt
	}
	space := maxHeaderBytes
	for i, h := range r.Headers {
		if space <= 0 || i == maxHeaders {
			s.HeadersLeft = len(r.Headers) - i
			break
		}
		name := preview(h.Key, space)
		space -= len(h.Key)
		value := preview(h.Value, max(space, 0))
		space -= len(h.Value)
		s.Headers = append(s.Headers, Header{*name, value})
	}
	return s
}

func preview(p []byte, limit int) *Bytes {
	if p == nil {
		return nil
	}
	s := &Bytes{Size: len(p), Cut: len(p) > limit}
	head := p[:min(len(p), limit)]
	if s.Cut {
		head = wholeRunes(head)
	}
	if isText(head) {
		text := string(head)
		s.Text = &text
		return s
	}
	s.Hex = hex.EncodeToString(p[:min(len(p), limit)])
	return s
}

// wholeRunes removes an incomplete rune from the end of p.
func wholeRunes(p []byte) []byte {
	for n := 1; n < utf8.UTFMax && n <= len(p); n++ {
		if last := p[len(p)-n:]; utf8.RuneStart(last[0]) {
			if !utf8.FullRune(last) {
				return p[:len(p)-n]
			}
			break
		}
	}
	return p
}

func isText(p []byte) bool {
	return utf8.Valid(p) && bytes.IndexFunc(p, func(r rune) bool {
		return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == 0x7f
	}) < 0
}
