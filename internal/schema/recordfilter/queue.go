package recordfilter

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/schema/schemaregistry"
)

// A QueueFilter is a queue's setting share.filter. It is immutable, and nil selects every record.
//
// A record that it rules out is finished without a delivery. So its syntax refuses what could be
// meant in another way, and it passes on a record for which a condition is undecided.
type QueueFilter struct{ conditions Filter }

// NoQueueFilter is the setting that selects every record.
const NoQueueFilter = "none"

const queueSyntax = "want none, or conditions on key, key.PATH, key-hex or header.NAME, such as header.type=paid,refunded,header.region=eu"

var (
	// queueItem matches an optional field with its operator, a quoted or plain text, and the comma after them.
	queueItem = regexp.MustCompile(`^\s*(?:([^=~,"]+)([=~]))?\s*("(?:[^"\\]|\\.)*"|[^,"]*?)\s*(,|$)`)
	// queueOperator matches what other syntaxes use for lists, patterns, negations and quotes, and a field without its operator.
	queueOperator = regexp.MustCompile(`[=~|&;*，<>\s]|^(['‘“(\[{!^]|header\.|key\.)|\$$`)
)

// ParseQueueFilter reads conditions that are separated by commas. A text without a field is a further
// value of the condition before it, as is a repeated field. NoQueueFilter gives nil.
func ParseQueueFilter(setting string) (*QueueFilter, error) {
	if strings.EqualFold(setting, NoQueueFilter) {
		return nil, nil
	}
	if !utf8.ValidString(setting) || strings.ContainsFunc(setting, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return nil, errors.New(`it has an invisible character, or is not UTF-8; in double quotes, write such bytes as "\t" or "\xe9"`)
	}
	f := new(QueueFilter)
	var field string // with its operator
	for rest, more := setting, true; more; {
		item := queueItem.FindStringSubmatch(rest)
		if item == nil {
			return nil, errors.New("double quotes must enclose a whole value")
		}
		if item[1] != "" {
			field = item[1] + item[2]
		}
		if err := f.add(field, item[3]); err != nil {
			return nil, err
		}
		rest, more = rest[len(item[0]):], item[4] == ","
	}
	return f, nil
}

func (f *QueueFilter) add(field, text string) error {
	if field == "" {
		return errors.New(queueSyntax)
	}
	c, err := Parse(Stored, field+"00")
	if part := c.field.part; part != key && part != keyBytes && part != header || c.field == (Field{part: header}) {
		return errors.New(queueSyntax + ", without spaces around the =")
	} else if err != nil {
		return err
	} else if strings.ContainsAny(field[len(field)-2:], "^$*") {
		return errors.New("the operators are = for equals and ~ for contains; there are no others")
	}
	switch value, quoteErr := strconv.Unquote(text); {
	case strings.HasPrefix(text, `"`) && quoteErr != nil:
		return fmt.Errorf(`%s has a \ that is not doubled`, text)
	case strings.HasPrefix(text, `"`):
		text = value
	case text == "":
		return errors.New(`a value is missing; write "" for an empty one`)
	case queueOperator.MatchString(text):
		return fmt.Errorf("separate values and conditions by commas, or put %s in double quotes if it is one value", text)
	}
	if c, err = c.against(text); err != nil {
		return err
	}
	if i := slices.IndexFunc(f.conditions, c.comparesLike); i >= 0 {
		first := &f.conditions[i]
		first.texts, first.matchesNull = append(first.texts, c.texts...), first.matchesNull || c.matchesNull
	} else {
		f.conditions = append(f.conditions, c)
	}
	return nil
}

func (c Condition) comparesLike(other Condition) bool {
	return c.field == other.field && c.test == other.test
}

// Passes reports whether a queue delivers the reader's record. The reader must have no Decoder.
func (f *QueueFilter) Passes(r *Reader) bool {
	if f == nil {
		return true
	}
	for i := range f.conditions {
		c := &f.conditions[i]
		holds, err := c.holds(r, c.field)
		if !holds && err == nil && !(c.field.part == key && schemaregistry.IsFramed(r.record.Key)) {
			return false
		}
	}
	return true
}

// Includes reports whether f certainly passes every record that other does.
func (f *QueueFilter) Includes(other *QueueFilter) bool {
	if f == nil || other == nil {
		return f == nil
	}
	for _, c := range f.conditions {
		i := slices.IndexFunc(other.conditions, c.comparesLike)
		isNew := func(text []byte) bool {
			return !slices.ContainsFunc(c.texts, func(own []byte) bool { return bytes.Equal(own, text) })
		}
		if i < 0 || slices.ContainsFunc(other.conditions[i].texts, isNew) {
			return false
		}
	}
	return true
}
