package console

import (
	"time"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/wire"
)

// RegistryPatience is how long one request waits for the schema registry in all.
const RegistryPatience = time.Second

// decodeBudget is that of one request. A search pauses well before, at maxSearchBytes.
var decodeBudget = schemaregistry.Budget{Wait: RegistryPatience, JSONBytes: 4 * maxSearchBytes}

// Decoded is a prefix of the JSON that framed bytes stand for.
type Decoded struct {
	JSON   string               `json:"json"`
	Cut    bool                 `json:"cut,omitempty"`
	Schema schemaregistry.Label `json:"schema"`
}

// subjects returns those of a record's key and value.
func subjects(topic string, headers []wire.Header) (key, value schemaregistry.Subject) {
	topic = handlertopic.Origin(topic, headers)
	return schemaregistry.Subject{Topic: topic, Key: true}, schemaregistry.Subject{Topic: topic}
}

// previewDecoded is preview for a key or a value, which may be framed.
func previewDecoded(d *schemaregistry.Decoder, of schemaregistry.Subject, p []byte, limit int) *Bytes {
	return preview(p, limit).with(d.Decode(of, p), limit)
}

// with adds the outcome of decoding to a preview.
func (b *Bytes) with(r schemaregistry.Result, limit int) *Bytes {
	switch {
	case r.Err != nil:
		b.Undecoded = r.Err.Error()
	case r.JSON != nil:
		b.Decoded = &Decoded{string(wholeRunes(r.JSON[:min(len(r.JSON), limit)])), len(r.JSON) > limit, r.Schema}
	}
	return b
}

// previewOfHead is previewDecoded for the beginning of size bytes. A negative size is null.
func previewOfHead(d *schemaregistry.Decoder, of schemaregistry.Subject, head []byte, size int32) *Bytes {
	switch {
	case size < 0:
		return nil
	case int(size) <= len(head) || len(head) == 0:
		shown := previewDecoded(d, of, append([]byte{}, head...), maxKeyBytes)
		shown.Size = int(size)
		return shown
	}
	shown := preview(head, len(head)-1).with(d.DecodeHead(of, head), maxKeyBytes) // one less, so that it counts as cut
	shown.Size = int(size)
	if shown.Decoded != nil {
		shown.Decoded.Cut = true
	}
	return shown
}
