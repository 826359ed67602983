package schemaregistry

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/text/units"
)

// A Decoder decodes the records of one page or command. It is not safe for concurrent use.
// A nil Decoder decodes nothing.
type Decoder struct {
	registry *Registry
	ctx      context.Context
	budget   Budget
	waited   time.Duration
	written  int
}

// A Budget bounds all work of a Decoder. The zero value sets no bounds.
type Budget struct {
	Wait      time.Duration // for the registry; afterwards only known schemas are used
	JSONBytes int           // a few stored bytes can stand for megabytes
}

// Decoder returns a decoder that stops waiting when ctx ends.
func (r *Registry) Decoder(ctx context.Context, budget Budget) *Decoder {
	if r == nil {
		return nil
	}
	return &Decoder{registry: r, ctx: ctx, budget: budget}
}

// A Result is what a Decoder has made of a key or a value. If the bytes have no frame, it is zero.
type Result struct {
	JSON   []byte // on one line, without control characters; nil if Err is set
	Schema Label  // set with JSON
	Err    error  // why framed bytes cannot be decoded
}

// A Label names the schema of decoded bytes.
type Label struct {
	ID   uint32 `json:"id"`
	Type string `json:"type"`           // AVRO, PROTOBUF or JSON
	Name string `json:"name,omitempty"` // of the record or message, or the title of a JSON schema
}

// Text returns what searches compare with: the content of a string, and other JSON as it is.
func (r Result) Text() []byte {
	var content string
	if len(r.JSON) > 0 && r.JSON[0] == '"' && json.Unmarshal(r.JSON, &content) == nil {
		return []byte(content)
	}
	return r.JSON
}

// A Subject says whose key or value some bytes are. For a retry or a dead letter, Topic is that of the original record.
type Subject struct {
	Topic string
	Key   bool
}

var (
	// ErrUnavailable matches the error of bytes that may be decodable later, since the fault is not theirs.
	ErrUnavailable = errors.New("the schema is unavailable")
	// ErrNeedsScan matches the error of Keys if only the decoded keys of all records can tell which stand for a text.
	ErrNeedsScan = errors.New("the stored form of such a key cannot be derived from its text")
)

// IsFramed reports whether stored bytes begin like those of a serializer.
func IsFramed(stored []byte) bool { return schemaID(stored) != 0 }

// Decode decodes a key or a value.
func (d *Decoder) Decode(of Subject, stored []byte) Result { return d.decode(of, stored, false) }

// DecodeHead decodes the beginning of a key or a value. The JSON may end anywhere, so it is only for display.
func (d *Decoder) DecodeHead(of Subject, head []byte) Result { return d.decode(of, head, true) }

func (d *Decoder) decode(of Subject, stored []byte, isHead bool) Result {
	id := schemaID(stored)
	if d == nil || id == 0 {
		return Result{}
	}
	if limit := d.budget.JSONBytes; limit > 0 && d.written > limit {
		return Result{Err: fmt.Errorf("this request has reached its limit of %s of decoded text", units.FormatSize(int64(limit)))}
	}
	schemas, err := d.get(entryKey{id: id})
	if err != nil {
		return Result{Err: err}
	}
	text, name, err := schemas[0].decode(stored[frameBytes:])
	d.written += len(text)
	if err != nil && !(isHead && len(text) > 0 && errors.Is(err, io.ErrUnexpectedEOF)) {
		return Result{Err: fmt.Errorf("schema %d: %w", id, err)}
	}
	return Result{JSON: escapeControls(text), Schema: Label{id, schemas[0].format, fmt.Sprintf("%.200s", name)}}
}

// Written returns the bytes of JSON so far, including those of failures.
func (d *Decoder) Written() int {
	if d == nil {
		return 0
	}
	return d.written
}

// Keys returns the framed keys that stand for a text in a topic: one for each Avro schema under
// the subject TOPIC-key of which the text is a string or a number.
func (d *Decoder) Keys(topic, text string) (keys [][]byte, _ error) {
	if d == nil {
		return nil, nil
	}
	schemas, err := d.get(entryKey{subject: topic + "-key"})
	for _, s := range schemas {
		key, ok := s.avro.AppendKey(binary.BigEndian.AppendUint32([]byte{0}, s.id), text)
		if ok && !slices.ContainsFunc(keys, func(other []byte) bool { return bytes.Equal(key, other) }) {
			keys = append(keys, key)
		}
	}
	return keys, err
}

// SameData reports whether a and b are framed, and differ at most in the id of their schema.
func SameData(a, b []byte) bool {
	return schemaID(a) != 0 && schemaID(b) != 0 && bytes.Equal(a[frameBytes:], b[frameBytes:])
}

func (d *Decoder) get(key entryKey) ([]*Schema, error) {
	schemas, ready, err := d.registry.get(key)
	left := d.budget.Wait - d.waited
	if ready == nil || d.budget.Wait > 0 && left <= 0 {
		return schemas, err
	}
	var spent <-chan time.Time
	if d.budget.Wait > 0 {
		spent = time.After(left)
	}
	began := time.Now()
	select {
	case <-ready:
	case <-spent:
	case <-d.ctx.Done():
	}
	d.waited += time.Since(began)
	schemas, _, err = d.registry.get(key)
	return schemas, err
}
