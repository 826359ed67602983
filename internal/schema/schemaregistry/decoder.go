package schemaregistry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

// A Budget bounds all work of a Decoder. With the zero value, it waits for each fetch to end,
// which takes at most a minute.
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

// A Result is what a Decoder has made of a key or a value. It is zero if the bytes have no frame,
// and for a key whose id is not one of its topic's key subject.
type Result struct {
	JSON   []byte // on one line, without control characters; nil if Err is set
	Schema Label  // set with JSON
	Err    error  // why framed bytes cannot be decoded
}

// A Label names the schema of decoded bytes.
type Label struct {
	ID   uint32 `json:"id"`
	Type string `json:"type"`           // AVRO, PROTOBUF or JSON
	Name string `json:"name,omitempty"` // of the record, the union's branch or the message, or the title of a JSON schema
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

// name returns the subject's name in the registry.
func (s Subject) name() string {
	if s.Key {
		return s.Topic + "-key"
	}
	return s.Topic + "-value"
}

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
	if of.Key {
		if isFramed, err := d.isKeySchema(of, id); !isFramed {
			return Result{Err: err}
		}
	}
	if limit := d.budget.JSONBytes; limit > 0 && d.written > limit {
		return Result{Err: unavailable("this request has reached its limit of " + units.FormatSize(int64(limit)) + " of decoded text")}
	}
	c, err := d.get(entryKey{of, id}, 0)
	if c.schema == nil {
		return Result{Err: err}
	}
	text, name, err := c.schema.decode(stored[frameBytes:])
	d.written += len(text)
	if err != nil && !(isHead && len(text) > 0 && errors.Is(err, io.ErrUnexpectedEOF)) {
		return Result{Err: fmt.Errorf("schema %d: %w", id, err)}
	}
	if len(name) > maxNameLength {
		name = fmt.Sprintf("%.*s", maxNameLength, name)
	}
	return Result{JSON: escapeControls(text), Schema: Label{id, c.schema.format, name}}
}

// Written returns the bytes of JSON so far, including those of failures.
func (d *Decoder) Written() int {
	if d == nil {
		return 0
	}
	return d.written
}

// get returns the content of an entry, after waiting for it as long as the budget allows.
// Content that comes with an error is that of an earlier fetch.
func (d *Decoder) get(key entryKey, keyID uint32) (content, error) {
	c, wait, err := d.registry.get(key, keyID, d.budget.Wait == 0)
	if wait == nil {
		return c, err
	}
	if d.budget.Wait == 0 {
		return wait(d.ctx.Done())
	}
	ctx, cancel := context.WithTimeout(d.ctx, d.budget.Wait-d.waited)
	defer cancel()
	began := time.Now()
	c, err = wait(ctx.Done())
	d.waited += time.Since(began)
	return c, err
}
