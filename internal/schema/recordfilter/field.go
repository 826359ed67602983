package recordfilter

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// A Record is a stored record, a dead letter or a delayed record.
type Record struct {
	wire.Record
	Topic     string
	Partition int32
	Reason    string // of a dead letter
}

// OfDelay returns the record of a topic that a search for whole delayed records has found.
func OfDelay(topic string, m *wire.DelayMatch) *Record {
	return &Record{Record: m.Record(), Topic: topic, Partition: m.ID.Target.Partition}
}

// A Kind of record has its own set of fields.
type Kind uint8

// The kinds of record.
const (
	Stored Kind = iota
	Letter
	Delayed
)

// A part is what a field is read from.
type part uint8

const (
	anyText part = iota // key, value and reason
	key
	keyBytes // never decoded
	value
	header
	topic
	partition
	offset
	eventTime
	reason
)

var partsByName = map[string]part{
	"key": key, "key-hex": keyBytes, "value": value, "topic": topic, "partition": partition, "offset": offset, "time": eventTime, "reason": reason,
}

// names lists the fields of k that take no path or name.
func (k Kind) names() []string {
	all := []string{"key", "key-hex", "value", "topic", "partition", "offset", "time", "reason"}
	return all[:[...]int{Stored: 7, Letter: 8, Delayed: 5}[k]]
}

// A Field is a part of a record, or a member of the JSON in its key or value.
type Field struct {
	part part
	path string // the members, separated by dots; for a header, its name
}

var arrayIndex = regexp.MustCompile(`\[(\d+)\]`)

// ParseField reads a field's name, such as key, header.tenant or value.items.0.sku.
func ParseField(kind Kind, name string) (Field, error) {
	first, path, hasPath := strings.Cut(name, ".")
	switch p := partsByName[first]; {
	case first == "header" && hasPath:
		return Field{header, path}, nil
	case (p == key || p == value) && path != "":
		return Field{p, arrayIndex.ReplaceAllString(path, ".$1")}, nil
	case slices.Contains(kind.names(), name):
		return Field{part: p}, nil
	}
	return Field{}, fmt.Errorf("unknown field %.100q; use %s, header.NAME, key.PATH or value.PATH", name, strings.Join(kind.names(), ", "))
}

func (f Field) inJSON() bool { return f.path != "" && f.part != header }
