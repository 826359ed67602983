package schemaregistry

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/schema/avro"
	"github.com/teralog/teralog/internal/schema/protobuf"
)

// The registry's names of the formats.
const (
	formatAvro     = "AVRO"
	formatProtobuf = "PROTOBUF"
	formatJSON     = "JSON"
)

const (
	frameBytes        = 5
	maxMessageIndexes = 100
	maxNameLength     = 200 // in a Label
)

// A Schema decodes the data of one id. It is immutable.
type Schema struct {
	format string // says which of the following fields is set

	avro     *avro.Schema
	protobuf *protobuf.File
	title    string
}

// memory estimates the bytes that s keeps alive.
func (s *Schema) memory() int {
	switch {
	case s == nil:
		return 0
	case s.avro != nil:
		return s.avro.Memory()
	case s.protobuf != nil:
		return s.protobuf.Memory()
	}
	return len(s.title)
}

// schemaID returns the id in the frame of stored bytes, or 0 if they have none. Registries count
// from 1, so a 64-bit number below 16,777,216 is not taken for a frame.
func schemaID(stored []byte) uint32 {
	if len(stored) < frameBytes || stored[0] != 0 || stored[1] > 0x7f {
		return 0
	}
	return binary.BigEndian.Uint32(stored[1:])
}

// decode returns the JSON of the data after a frame, and the name of its type. For data that
// ends early, it returns the beginning of the JSON and io.ErrUnexpectedEOF.
func (s *Schema) decode(data []byte) (text []byte, name string, err error) {
	switch s.format {
	case formatAvro:
		if s.avro.Name() == "bytes" { // Confluent's serializers leave out the length
			data = append(binary.AppendVarint(nil, int64(len(data))), data...)
		}
		text, err = s.avro.AppendJSON(nil, data)
		return text, s.avro.NameOf(data), err
	case formatProtobuf:
		indexes, data, err := messageIndexes(data)
		if err != nil {
			return nil, "", err
		}
		message, err := s.protobuf.Message(indexes)
		if err != nil {
			return nil, "", err
		}
		text, err = message.AppendJSON(nil, data)
		return text, message.Name(), err
	}
	text, err = compactJSON(data)
	return text, s.title, err
}

var errIndexes = fmt.Errorf("the message indexes are invalid, or exceed the limit of %d", maxMessageIndexes)

// messageIndexes reads a count and so many indexes, as zigzag varints. A count of 0 stands for the first message.
func messageIndexes(data []byte) (indexes []int, rest []byte, _ error) {
	count, size := binary.Varint(data)
	if size <= 0 || count < 0 || count > maxMessageIndexes {
		return nil, nil, errIndexes
	}
	if count == 0 {
		return []int{0}, data[size:], nil
	}
	for range count {
		data = data[size:]
		var index int64
		index, size = binary.Varint(data)
		if size <= 0 || index < 0 || index > maxFetchBytes {
			return nil, nil, errIndexes
		}
		indexes = append(indexes, int(index))
	}
	return indexes, data[size:], nil
}

func compactJSON(data []byte) ([]byte, error) {
	var compact bytes.Buffer
	err := json.Compact(&compact, data)
	switch {
	case err == nil && utf8.Valid(data):
		return compact.Bytes(), nil
	case err == nil:
		return nil, errors.New("the JSON is not UTF-8")
	case json.NewDecoder(bytes.NewReader(data)).Decode(new(json.RawMessage)) == io.ErrUnexpectedEOF:
		return bytes.ToValidUTF8(data, nil), fmt.Errorf("invalid JSON: %w", io.ErrUnexpectedEOF)
	}
	return nil, fmt.Errorf("invalid JSON: %w", err)
}

// escapeControls escapes the characters that JSON allows in a string, but that drive a terminal
// or reverse the text around them.
func escapeControls(text []byte) []byte {
	isControl := func(r rune) bool {
		return 0x7f <= r && r <= 0x9f || 0x2028 <= r && r <= 0x202e || 0x2066 <= r && r <= 0x2069
	}
	if !bytes.ContainsFunc(text, isControl) {
		return text
	}
	var escaped []byte
	for _, r := range string(text) {
		if isControl(r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, r)
		} else {
			escaped = utf8.AppendRune(escaped, r)
		}
	}
	return escaped
}
