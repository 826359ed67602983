package recordfilter

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/wire"
)

// Delegated returns the part of f that brokers can apply to some topics, with an index if they have one. There is one
// filter for each stored form of a key, and at least one. Every record that f selects matches exactly one of them.
// With an error, the registry has not told those forms, and the result is valid but has no key.
func (f Filter) Delegated(d *schemaregistry.Decoder, topics ...string) ([]wire.Filter, error) {
	keyless := f.DelegatedHeaders()
	i := slices.IndexFunc(f, func(c Condition) bool { return c.isExact(keyBytes) })
	if i < 0 {
		i = slices.IndexFunc(f, func(c Condition) bool { return c.isExact(key) })
	}
	if i < 0 {
		return []wire.Filter{keyless}, nil
	}
	keys, err := f[i].storedKeys(d, topics)
	var all []wire.Filter
	for _, key := range keys {
		all = append(all, wire.Filter{Key: key, Headers: keyless.Headers})
	}
	if len(all) == 0 || slices.ContainsFunc(all, func(f wire.Filter) bool { return f.Check() != nil }) {
		return []wire.Filter{keyless}, err
	}
	return all, nil
}

// DelegatedHeaders is Delegated without the conditions on the key.
func (f Filter) DelegatedHeaders() (delegated wire.Filter) {
	for _, c := range f {
		if c.field.part != header {
			continue
		}
		h := wire.Header{Key: []byte(c.field.path)}
		if c.isExact(header) {
			h.Value = c.texts[0]
		}
		if more := (wire.Filter{Headers: append(delegated.Headers, h)}); more.Check() == nil {
			delegated = more
		}
	}
	return delegated
}

func (c Condition) isExact(p part) bool {
	return c.field.part == p && !c.field.inJSON() && c.test == equals && !c.matchesNull
}

// storedKeys returns all keys that meet c, or none if only a scan can find them.
func (c Condition) storedKeys(d *schemaregistry.Decoder, topics []string) ([][]byte, error) {
	var keys [][]byte
	for _, topic := range topics {
		if d == nil || c.field.part == keyBytes {
			break
		}
		if wire.IsRetryTopic(topic) || wire.IsDeadLetterTopic(topic) { // their keys have the schemas of other topics
			return nil, nil
		}
		for _, text := range c.texts {
			framed, err := d.Keys(topic, string(text))
			if errors.Is(err, schemaregistry.ErrNeedsScan) {
				return nil, nil
			}
			if err != nil {
				return nil, fmt.Errorf("cannot tell how %s stores its keys: %w", topic, err)
			}
			keys = append(keys, framed...)
		}
	}
	keys = append(keys, c.texts...)
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal), nil
}
