package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
)

const letterFilterHelp = `
--filter takes FIELD=TEXT (equals) or FIELD~TEXT (contains), where FIELD is key, key-hex,
value, reason, topic, partition, offset or header.NAME. Plain TEXT is searched for
in key, value and reason. A letter must match every filter. With
--schema-registry, key and value also match in their decoded form.
`

// A letterFilter selects the dead letters that meet all of its conditions.
type letterFilter struct {
	conditions []letterCondition
	decoder    recordDecoder // the command opens it
}

type letterCondition struct {
	field, text string
	exact       bool
}

func newLetterFilter(f *flags) *letterFilter {
	filter := new(letterFilter)
	f.Func("filter", "only letters that match; see above; may be repeated", filter.add)
	f.addRegistryFlags()
	return filter
}

func (f *letterFilter) add(s string) error {
	c := letterCondition{text: s}
	if i := strings.IndexAny(s, "=~"); i >= 0 {
		c = letterCondition{s[:i], s[i+1:], s[i] == '='}
	}
	if c.field == "key-hex" {
		key, err := parseHex(c.text)
		if err != nil {
			return err
		}
		c.text = key
	}
	if c.text == "" && !c.exact {
		return errors.New("the text is empty, so every letter would match")
	}
	if _, known := c.values(new(client.DeadLetter), &f.decoder); !known {
		return fmt.Errorf("unknown field %q; use key, key-hex, value, reason, topic, partition, offset or header.NAME", c.field)
	}
	f.conditions = append(f.conditions, c)
	return nil
}

func (f *letterFilter) matches(l *client.DeadLetter) bool {
	for _, c := range f.conditions {
		values, _ := c.values(l, &f.decoder)
		if !slices.ContainsFunc(values, func(v string) bool { return v == c.text || !c.exact && strings.Contains(v, c.text) }) {
			return false
		}
	}
	return true
}

func (c letterCondition) values(l *client.DeadLetter, d *recordDecoder) (values []string, known bool) {
	forms := func(isKey bool, stored []byte) []string {
		if text := d.decode(schemaregistry.Subject{Topic: l.Topic, Key: isKey}, stored).Text(); text != nil {
			return []string{string(stored), string(text)}
		}
		return []string{string(stored)}
	}
	switch c.field {
	case "":
		return slices.Concat(forms(true, l.Key), forms(false, l.Value), []string{l.Reason}), true
	case "key":
		return forms(true, l.Key), true
	case "key-hex":
		return []string{string(l.Key)}, true
	case "value":
		return forms(false, l.Value), true
	case "reason":
		return []string{l.Reason}, true
	case "topic":
		return []string{l.Topic}, true
	case "partition":
		return []string{fmt.Sprint(l.Partition)}, true
	case "offset":
		return []string{fmt.Sprint(l.Offset)}, true
	}
	name, known := strings.CutPrefix(c.field, "header.")
	for _, h := range l.Headers {
		if string(h.Key) == name {
			values = append(values, string(h.Value))
		}
	}
	return values, known
}
