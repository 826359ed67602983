package recordjson

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// fieldNames maps the fields of a JSON record, in lower case, to their meaning.
// It covers the output of consume, `dlq peek`, `kcat -J` and `rpk topic consume`. Fields
// that map to "" describe the source and are ignored.
var fieldNames = map[string]string{
	"key": "key", "value": "value", "payload": "value", "headers": "headers",
	"time": "time", "timestamp": "time", "ts": "time",
	"topic": "topic", "partition": "partition", "offset": "offset", "appendtime": "appendTime", "leaderepoch": "leaderEpoch",
	"tstype": "", "broker": "", "keyerror": "", "valueerror": "", "attempts": "", "redrives": "", "edited": "", "in": "", "reason": "",
	"valueschema": "valueSchema", "keyschema": "decoded", "key_schema_id": "decoded", "value_schema_id": "decoded",
}

// ErrUnknownField suggests that the JSON is a value rather than a record.
var ErrUnknownField = errors.New("unknown field")

var errDecoded = errors.New("the record has been decoded, and its JSON would replace the stored bytes; print it without a schema registry, as with consume --schema-registry ''")

// ParseLine reads one JSON record. Every field is optional; a missing partition
// is -1. The result may alias text.
func ParseLine(text []byte) (l Record, hasTime bool, err error) {
	if err := textfile.CheckUTF8(text); err != nil {
		return l, false, err
	}
	if text = bytes.TrimSpace(text); !bytes.HasPrefix(text, []byte("{")) {
		return l, false, fmt.Errorf(`expected a JSON object such as {"key":"k","value":"v"}, found %.20q`, text)
	}
	parts := jsonParts(text)
	if parts == nil {
		return l, false, fmt.Errorf("invalid JSON: %w", json.Unmarshal(text, new(any)))
	}
	l.Partition = -1
	seen := make([]string, 0, 16)
	value, schema := []byte("null"), []byte(nil)
	for pair := range slices.Chunk(parts, 2) {
		name, _ := jsonBytes(pair[0])
		field, known := fieldNames[strings.ToLower(string(name))]
		switch {
		case !known:
			return l, false, fmt.Errorf("%w %.40q; a record has key, value, headers, time and partition", ErrUnknownField, name)
		case field == "" || string(pair[1]) == "null":
			continue
		case field == "decoded":
			return l, false, errDecoded
		case slices.Contains(seen, field):
			return l, false, fmt.Errorf("the record's %s is given twice", field)
		}
		seen = append(seen, field)
		switch field {
		case "value":
			value = pair[1]
		case "valueSchema":
			schema = pair[1]
		}
		if err := l.set(field, pair[1]); err != nil {
			return l, false, fmt.Errorf("field %q: %w", name, err)
		}
	}
	if schema != nil {
		l.Value, err = reframe(value, schema)
	}
	return l, slices.Contains(seen, "time"), err
}

// reframe turns a decoded value of JSON Schema back into what its serializer writes. A key would
// need its exact bytes, which decoding does not keep.
func reframe(value, schema []byte) ([]byte, error) {
	var label struct {
		ID   uint32
		Type string
	}
	if json.Unmarshal(schema, &label) != nil || label.Type != "JSON" || label.ID == 0 {
		return nil, errDecoded
	}
	framed := bytes.NewBuffer(binary.BigEndian.AppendUint32([]byte{0}, label.ID))
	err := json.Compact(framed, value)
	return framed.Bytes(), err
}

func (l *Record) set(field string, v []byte) (err error) {
	switch field {
	case "key":
		l.Key, err = jsonBytes(v)
	case "value":
		l.Value, err = jsonBytes(v)
	case "headers":
		l.Headers, err = jsonHeaders(v)
	case "time":
		l.Time, err = jsonTime(v)
	case "topic":
		if v, err = jsonBytes(v); err == nil && !utf8.Valid(v) {
			err = errors.New("a topic's name must be UTF-8")
		}
		l.Topic = string(v)
	case "partition":
		l.Partition, err = jsonInt[int32](v)
	case "offset":
		l.Offset, err = jsonInt[wire.Offset](v)
	case "appendTime":
		l.AppendTime, err = jsonTime(v)
	case "leaderEpoch":
		l.Epoch, err = jsonInt[wire.Epoch](v)
	}
	return err
}

// jsonParts returns the parts of v, or nil if it is not valid.
func jsonParts(v []byte) [][]byte {
	if IsValid(v) {
		return AppendParts(make([][]byte, 0, 18), v)
	}
	return nil
}

// Text returns the content of a valid JSON string, and other JSON as it is. The result may alias v.
func Text(v []byte) []byte {
	if v[0] == '"' {
		v, _ = jsonString(v) // what is not Unicode has been replaced
	}
	return v
}

// jsonBytes reads a key, value or header. Null is nil, a string is its text,
// {"base64":"…"} is binary, and anything else is its compact JSON.
func jsonBytes(v []byte) ([]byte, error) {
	switch v[0] {
	case 'n':
		return nil, nil
	case '"':
		return jsonString(v)
	case '{':
		if parts := jsonParts(v); len(parts) == 2 && string(parts[0]) == `"base64"` {
			var b []byte
			if parts[1][0] != '"' || json.Unmarshal(parts[1], &b) != nil {
				return nil, fmt.Errorf("%.20q is not a base64 string", parts[1])
			}
			return nonNil(b), nil
		}
	}
	compact := jsontext.Value(v).Clone()
	err := compact.Compact()
	return compact, err
}

func jsonString(v []byte) ([]byte, error) {
	if bytes.IndexByte(v, '\\') < 0 {
		return v[1 : len(v)-1], nil
	}
	text, err := jsontext.AppendUnquote(make([]byte, 0, len(v)), v)
	if err != nil { // ParseLine has checked all else
		return text, errors.New(`a \u escape is half of a surrogate pair; write binary data as {"base64":"…"}`)
	}
	return text, nil
}

// jsonInt reads a whole number, also when written as "7" or 7.0.
func jsonInt[T ~int32 | ~int64](v []byte) (T, error) {
	n, err := strconv.ParseInt(strings.TrimSuffix(textfile.Unquote(string(v)), ".0"), 10, 64)
	if err != nil || int64(T(n)) != n {
		return 0, fmt.Errorf("expected a whole number, found %.40q", v)
	}
	return T(n), nil
}

func jsonTime(v []byte) (int64, error) {
	if ms, err := jsonInt[int64](v); err == nil {
		return ms, nil
	}
	text, _ := jsonBytes(v)
	if ms, err := units.ParseTime(string(text), time.Now()); err == nil && bytes.Count(text, []byte("-")) >= 2 {
		return ms, nil
	}
	return 0, fmt.Errorf("expected milliseconds since 1970 or a time such as 2026-01-01T10:00:00Z, found %.40q", text)
}

var errHeaders = errors.New(`expected {"k":"v"}, [["k","v"]], ["k","v"] or [{"key":"k","value":"v"}]`)

func jsonHeaders(v []byte) (headers []wire.Header, err error) {
	flat, ok := flattenHeaders(v)
	if !ok || len(flat)%2 != 0 {
		return nil, errHeaders
	}
	for pair := range slices.Chunk(flat, 2) {
		key, keyErr := jsonBytes(pair[0])
		value, valueErr := jsonBytes(pair[1])
		if err := cmp.Or(keyErr, valueErr); err != nil || key == nil {
			return nil, cmp.Or(err, errHeaders)
		}
		headers = append(headers, wire.Header{Key: key, Value: value})
	}
	return headers, nil
}

// flattenHeaders returns alternating keys and values.
func flattenHeaders(v []byte) (flat [][]byte, ok bool) {
	if v[0] != '{' && v[0] != '[' {
		return nil, false
	}
	parts := jsonParts(v)
	if v[0] == '{' {
		for pair := range slices.Chunk(parts, 2) {
			values := pair[1:]
			if pair[1][0] == '[' { // a repeated header
				values = jsonParts(pair[1])
			}
			for _, value := range values {
				flat = append(flat, pair[0], value)
			}
		}
		return flat, true
	}
	if len(parts) > 0 && parts[0][0] == '"' {
		return parts, true
	}
	for _, h := range parts {
		pair := headerPair(h)
		if len(pair) != 2 {
			return nil, false
		}
		flat = append(flat, pair...)
	}
	return flat, true
}

// headerPair reads ["k","v"] or {"key":"k","value":"v"}.
func headerPair(h []byte) [][]byte {
	if h[0] == '[' {
		return jsonParts(h)
	}
	named := struct{ Key, Value json.RawMessage }{[]byte("null"), []byte("null")}
	d := json.NewDecoder(bytes.NewReader(h))
	d.DisallowUnknownFields()
	if d.Decode(&named) != nil {
		return nil
	}
	return [][]byte{named.Key, named.Value}
}
