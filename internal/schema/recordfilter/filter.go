package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/internal/text/units"
)

// A Filter selects the records that meet all of its conditions. The zero value selects all.
type Filter []Condition

// A Condition compares a field with a text. It holds if it does for any of the field's values.
type Condition struct {
	field       Field
	test        test
	texts       [][]byte // alternatives
	matchesNull bool
}

type test uint8

const (
	equals test = iota
	contains
	hasPrefix
	hasSuffix
)

// otherOperator matches what users of other query languages write. It would select nothing without an error.
var otherOperator = regexp.MustCompile(`^(key|value|header)\.[^=~]+?(\s=|\s~|!=|!~|[<>]=|[<>]\s*-?\d+(\.\d+)?$)|^(key|value)\.[^=~]+==`)

// Parse reads FIELD=TEXT (equals), FIELD~TEXT (contains), or a TEXT that the key, the value or the reason contains.
func Parse(kind Kind, s string) (Condition, error) {
	if otherOperator.MatchString(s) {
		return Condition{}, errors.New("a condition is FIELD=TEXT or FIELD~TEXT, without spaces around the operator; there are no others")
	}
	c, text := Condition{test: contains}, s
	if i := strings.IndexAny(s, "=~"); i >= 0 {
		if text = s[i+1:]; s[i] == '=' {
			c.test = equals
		}
		if i > 0 {
			var err error
			if c.field, err = ParseField(kind, s[:i]); err != nil {
				return c, err
			}
		}
	}
	return c.against(text)
}

// against is with for a text that a user has written.
func (c Condition) against(text string) (_ Condition, err error) {
	c.matchesNull = c.test == equals && text == ""
	if c.field.part == keyBytes {
		if text, err = units.ParseHex(text); err != nil {
			return c, err
		}
	}
	if text == "" && c.test == contains {
		return c, errors.New("the text is empty, so every record would match")
	}
	return c.with(text), nil
}

// ParseAll reads a condition from each text.
func ParseAll(kind Kind, texts []string) (f Filter, _ error) {
	for _, text := range texts {
		c, err := Parse(kind, text)
		if err != nil {
			return nil, fmt.Errorf("filter %.100q: %w", text, err)
		}
		f = append(f, c)
	}
	return f, nil
}

// Key returns the condition that the key is text, as it is stored, decoded or shown.
func Key(text string) Condition { return Condition{field: Field{part: key}}.with(text) }

// KeyBytes returns the condition that the stored key is b.
func KeyBytes(b string) Condition { return Condition{field: Field{part: keyBytes}}.with(b) }

// Header returns the condition that a record has a header with a value. A nil value stands for any, also null.
func Header(name string, value []byte) Condition {
	c := Condition{field: Field{header, name}}
	if value == nil {
		c.test, c.matchesNull = contains, true
	}
	return c.with(string(value))
}

// Pattern returns the condition that a field is not null and equals a text. A * at either end of that stands for anything.
func Pattern(f Field, pattern string) Condition {
	text, anyStart := strings.CutPrefix(pattern, "*")
	text, anyEnd := strings.CutSuffix(text, "*")
	c := Condition{field: f}
	switch {
	case anyStart && anyEnd:
		c.test = contains
	case anyStart:
		c.test = hasSuffix
	case anyEnd:
		c.test = hasPrefix
	}
	return c.with(text)
}

// with sets the text. A key may also be given in the forms in which the commands show binary keys.
func (c Condition) with(text string) Condition {
	c.texts = [][]byte{append([]byte{}, text...)}
	if c.field != (Field{part: key}) || c.test != equals {
		return c
	}
	if raw, err := strconv.Unquote(text); err == nil && text[0] == '"' && strings.Contains(text, `\`) {
		c.texts = append(c.texts, []byte(raw))
	}
	if encoded, ok := strings.CutPrefix(text, `{"base64":"`); ok {
		if raw, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(encoded, `"}`)); err == nil {
			c.texts = append(c.texts, raw)
		}
	}
	return c
}

// CheckIdentifies returns an error unless f has only conditions of equality, and one of them is on a record's content and not empty.
func (f Filter) CheckIdentifies() error {
	identifies := false
	for _, c := range f {
		if c.test != equals || c.field.part == anyText {
			return errors.New("only FIELD=TEXT is allowed, since a part of a text can match other people's records")
		}
		identifies = identifies || c.field.part <= header && len(c.texts[0]) > 0
	}
	if !identifies {
		return errors.New("a condition on the key, the value or a header is required, and its text cannot be empty")
	}
	return nil
}

// Padded reports whether the text of a condition begins or ends with white space, as one from a file or a spreadsheet may.
func (f Filter) Padded() bool {
	return slices.ContainsFunc(f, func(c Condition) bool {
		return c.field.part != keyBytes && len(bytes.TrimSpace(c.texts[0])) < len(c.texts[0])
	})
}

// Reveals reports whether a text contains what a condition on a record's content asks for, if that is long enough to identify someone.
func (f Filter) Reveals(text string) bool {
	return slices.ContainsFunc(f, func(c Condition) bool {
		return c.field.part <= header && len(c.texts[0]) > 3 && strings.Contains(text, string(c.texts[0]))
	})
}

// Matches reports whether f selects the reader's record. It returns an error if no condition is
// false and one is undecided. That matches schemaregistry.ErrUnavailable if the record is not at fault.
func (f Filter) Matches(r *Reader) (bool, error) {
	var undecided error
	for i := range f {
		holds, err := f[i].holds(r, f[i].field)
		if !holds && err == nil {
			return false, nil
		}
		undecided = cmp.Or(undecided, err)
	}
	return undecided == nil, undecided
}

// holds evaluates c for a field. It returns an error only with false.
func (c *Condition) holds(r *Reader, f Field) (bool, error) {
	var values []Value
	var err error
	switch record := r.record; {
	case f.part == anyText:
		var undecided error
		for _, p := range [...]part{reason, key, value} {
			holds, err := c.holds(r, Field{part: p})
			if holds {
				return true, nil
			}
			undecided = cmp.Or(undecided, err)
		}
		return false, undecided
	case f.part == keyBytes:
		return c.accepts(Value{Text: record.Key}), nil
	case f.inJSON():
		values, err = r.members(f, true)
	case f.part == key && c.accepts(Value{Text: record.Key}), f.part == value && c.accepts(Value{Text: record.Value}):
		return true, nil
	case (f.part == key || f.part == value) && r.Decoder == nil:
		return false, nil
	default:
		values, err = r.Values(f)
	}
	return err == nil && slices.ContainsFunc(values, c.accepts), err
}

func (c *Condition) accepts(v Value) bool {
	if v.Text == nil {
		return c.matchesNull
	}
	switch text := c.texts[0]; c.test {
	case contains:
		return slices.ContainsFunc(c.texts, func(text []byte) bool { return bytes.Contains(v.Text, text) })
	case hasPrefix:
		return bytes.HasPrefix(v.Text, text)
	case hasSuffix:
		return bytes.HasSuffix(v.Text, text)
	}
	return slices.ContainsFunc(c.texts, func(text []byte) bool {
		return bytes.Equal(v.Text, text) || v.number && bytes.Equal(withoutZeros(v.Text), withoutZeros(text))
	})
}

// withoutZeros shortens 12.30 to 12.3, and 12.0 to 12.
func withoutZeros(number []byte) []byte {
	if bytes.IndexByte(number, '.') < 0 || bytes.ContainsAny(number, "eE") {
		return number
	}
	return bytes.TrimSuffix(bytes.TrimRight(number, "0"), []byte("."))
}
