package cli

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
)

const formatHelp = `%t topic, %p partition, %o offset, %k key, %v or %s value, %h headers, %T or %d time in ms,
%K key size, %V or %S value size, %e leader epoch, %% a percent sign, and \n, \t, \xNN;
%k and %v take {hex} or {base64}, which give the stored bytes even with --schema-registry`

// A formatter appends a record, or a part of it, to dst.
type formatter func(dst []byte, m *client.Message) []byte

var formatVerb = regexp.MustCompile(`(?s)%([A-Za-z]\{[^}]*\}|.?)`)

// parseFormat compiles the template of consume -f.
func parseFormat(template string, d *recordDecoder) (formatter, error) {
	var parts []formatter
	from := 0
	for _, at := range formatVerb.FindAllStringIndex(template, -1) {
		verb := template[at[0]:at[1]]
		part := verbFormatter(verb, d)
		if part == nil {
			return nil, usageError("-f: unknown verb %q; expected %s", verb, strings.ReplaceAll(formatHelp, "\n", " "))
		}
		parts, from = append(parts, literal(template[from:at[0]]), part), at[1]
	}
	parts = append(parts, literal(template[from:]))
	return func(dst []byte, m *client.Message) []byte {
		for _, part := range parts {
			dst = part(dst, m)
		}
		return dst
	}, nil
}

func literal(s string) formatter {
	s = unescape(s)
	return func(dst []byte, _ *client.Message) []byte { return append(dst, s...) }
}

var formatNumbers = map[string]func(*client.Message) int64{
	"%p": func(m *client.Message) int64 { return int64(m.Partition) },
	"%o": func(m *client.Message) int64 { return int64(m.Offset) },
	"%e": func(m *client.Message) int64 { return int64(m.LeaderEpoch) },
	"%T": func(m *client.Message) int64 { return m.Time },
	"%K": func(m *client.Message) int64 { return sizeOrNull(m.Key) },
	"%V": func(m *client.Message) int64 { return sizeOrNull(m.Value) },
}

var formatEncodings = map[string]func(dst, b []byte) []byte{
	"{hex}":    hex.AppendEncode,
	"{base64}": base64.StdEncoding.AppendEncode,
}

// verbFormatter returns nil for an unknown verb.
func verbFormatter(verb string, d *recordDecoder) formatter {
	verb = strings.NewReplacer("%s", "%v", "%S", "%V", "%d", "%T").Replace(verb)
	number, encode := formatNumbers[verb], formatEncodings[verb[min(2, len(verb)):]]
	switch {
	case verb == "%k":
		return func(dst []byte, m *client.Message) []byte { return append(dst, d.shown(keyOf(m), m.Key)...) }
	case verb == "%v":
		return func(dst []byte, m *client.Message) []byte { return append(dst, d.shown(valueOf(m), m.Value)...) }
	case number != nil:
		return func(dst []byte, m *client.Message) []byte { return strconv.AppendInt(dst, number(m), 10) }
	case encode != nil && strings.HasPrefix(verb, "%k"):
		return func(dst []byte, m *client.Message) []byte { return encode(dst, m.Key) }
	case encode != nil && strings.HasPrefix(verb, "%v"):
		return func(dst []byte, m *client.Message) []byte { return encode(dst, m.Value) }
	case verb == "%t":
		return func(dst []byte, m *client.Message) []byte { return append(dst, m.Topic...) }
	case verb == "%h":
		return appendHeaders
	case verb == "%%":
		return literal("%")
	}
	return nil
}

func sizeOrNull(b []byte) int64 {
	if b == nil {
		return -1
	}
	return int64(len(b))
}

func appendHeaders(dst []byte, m *client.Message) []byte {
	for i, h := range m.Headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = fmt.Appendf(dst, "%s=%s", h.Key, h.Value)
	}
	return dst
}

// A recordFormat is one of the choices of -o.
type recordFormat struct {
	name        string
	appendField fieldFormatter
	decoder     *recordDecoder
}

func (f recordFormat) appendRecord(dst []byte, m *client.Message) []byte {
	switch f.name {
	case "raw":
		return append(append(dst, f.decoder.shown(valueOf(m), m.Value)...), '\n')
	case "jsonl", "json":
		return recordjson.AppendLine(dst, &recordjson.Record{
			Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, Time: m.Time, AppendTime: m.AppendTime, Epoch: m.LeaderEpoch,
			Key: m.Key, Value: m.Value, Headers: m.Headers, DecodedKey: f.decoded(keyOf(m), m.Key), DecodedValue: f.decoded(valueOf(m), m.Value),
		})
	}
	dst = fmt.Appendf(dst, "%d@%d\t%s\t", m.Partition, m.Offset, formatTime(m.Time))
	dst = f.appendDecoded(dst, keyOf(m), m.Key)
	for _, h := range m.Headers {
		dst = append(dst, '\t')
		if h.Key == nil { // the key of a header is never null
			h.Key = []byte{}
		}
		dst = f.appendField(dst, h.Key)
		dst = append(dst, '=')
		dst = f.appendField(dst, h.Value)
	}
	dst = append(dst, '\t')
	return append(f.appendDecoded(dst, valueOf(m), m.Value), '\n')
}

func (f recordFormat) decoded(of schemaregistry.Subject, stored []byte) (d recordjson.Decoded) {
	switch r := f.decoder.decode(of, stored); {
	case r.Err != nil:
		d.Error = printable(r.Err.Error())
	case r.JSON != nil:
		d.JSON = r.JSON
		d.Schema, _ = json.Marshal(r.Schema) // numbers and strings cannot fail
	}
	return d
}

// appendDecoded appends a key or a value in the text format.
func (f recordFormat) appendDecoded(dst []byte, of schemaregistry.Subject, stored []byte) []byte {
	switch r := f.decoder.decode(of, stored); {
	case r.Err != nil:
		return fmt.Appendf(f.appendField(dst, stored), " (not decoded: %s)", printable(r.Err.Error()))
	case r.JSON != nil:
		return appendReadable(dst, r.Text())
	}
	return f.appendField(dst, stored)
}
