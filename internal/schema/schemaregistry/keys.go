package schemaregistry

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

const (
	maxContexts    = 256
	maxKeyVersions = 256 // in all contexts together
	maxKeyForms    = 32  // each costs the caller of Keys a search
)

var errKeySubject = fmt.Errorf("the key's subject exceeds the limit of %d versions or %d contexts", maxKeyVersions, maxContexts)

// A keySubject has the versions of a topic's subject TOPIC-key, if there is one. It is immutable.
//
// A big-endian number from 2^24 up looks like a frame, so a key is decoded only if its id is among these.
type keySubject struct {
	ids     []uint32
	schemas []*Schema // by the index in ids; nil unless the schema is Avro, and a key can be encoded from its text
	partial bool      // a limit has left versions out
}

func (k *keySubject) has(id uint32) bool { return k != nil && slices.Contains(k.ids, id) }

// Keys returns the framed keys that are shown as text in a topic: one for each schema under the
// subject TOPIC-key of which text is a value. If there may be others, the error is ErrNeedsScan.
func (d *Decoder) Keys(topic, text string) (keys [][]byte, _ error) {
	if d == nil {
		return nil, nil
	}
	c, err := d.get(entryKey{Subject: Subject{Topic: topic, Key: true}}, 0)
	if c.keys == nil {
		return nil, err
	}
	needsScan := c.keys.partial
	for i, s := range c.keys.schemas {
		if s == nil {
			needsScan = true
		} else if key, ok := s.avro.AppendKey(binary.BigEndian.AppendUint32([]byte{0}, c.keys.ids[i]), text); ok {
			keys = append(keys, key)
		}
	}
	if needsScan || len(keys) > maxKeyForms {
		return keys[max(0, len(keys)-maxKeyForms):], ErrNeedsScan
	}
	return keys, nil
}

// SameData reports whether a and b are framed, and differ at most in the id of their schema.
func SameData(a, b []byte) bool {
	return schemaID(a) != 0 && schemaID(b) != 0 && bytes.Equal(a[frameBytes:], b[frameBytes:])
}

// isKeySchema reports whether id belongs to the key subject of a topic.
func (d *Decoder) isKeySchema(of Subject, id uint32) (bool, error) {
	c, err := d.get(entryKey{Subject: of}, id)
	switch {
	case c.keys.has(id):
		return true, nil
	case err == nil && c.keys.partial:
		return false, errKeySubject
	}
	return false, err
}

// keySubject looks for the subject in all contexts, in the order in which the registry resolves an id.
func (f *fetch) keySubject(subject string) (*keySubject, error) {
	var contexts []string
	if err := f.get("/contexts", &contexts); err != nil && !isUnsupported(err) {
		return nil, err
	}
	k := &keySubject{partial: len(contexts) > maxContexts}
	subjects := []string{subject}
	for _, context := range contexts[:min(len(contexts), maxContexts)] {
		if name := strings.TrimPrefix(strings.Trim(context, ":"), "."); name != "" {
			subjects = append(subjects, contextPrefix+name+":"+subject)
		}
	}
	lists, err := concurrently(subjects, func(name string) ([]reference, error) {
		list, err := f.versions(name)
		if name != subject && isUnsupported(err) { // a login may have rights in only some contexts
			return nil, nil
		}
		return list, err
	})
	if err != nil {
		return nil, err
	}
	versions := slices.Concat(lists...)
	if len(versions) > maxKeyVersions {
		versions, k.partial = versions[len(versions)-maxKeyVersions:], true
	}
	documents, err := concurrently(versions, f.version)
	if err != nil {
		return nil, fmt.Errorf("subject %s: %w", subject, err)
	}
	for _, d := range documents {
		if !k.has(d.ID) {
			k.add(d.ID, f.invertible(d))
		}
	}
	return k, nil
}

// versions returns the newest versions of a subject, one more than a keySubject can hold.
func (f *fetch) versions(subject string) (list []reference, _ error) {
	var numbers []int
	if err := f.get("/subjects/"+url.PathEscape(subject)+"/versions?deleted=true", &numbers); err != nil && err != errNotFound {
		return nil, err
	}
	for _, number := range numbers[max(0, len(numbers)-maxKeyVersions-1):] {
		list = append(list, reference{subject, number})
	}
	return list, nil
}

// invertible returns nil unless Keys can encode with the schema. It skips a large one, which bounds a keySubject.
func (f *fetch) invertible(d document) *Schema {
	const maxBytes = 32 << 10
	if d.format() != formatAvro {
		return nil
	}
	s, err := f.registry.parse(d, nil)
	if err != nil || !s.avro.Invertible() || s.memory() > maxBytes {
		return nil
	}
	return s
}

func (k *keySubject) add(id uint32, s *Schema) {
	k.ids = append(k.ids, id)
	k.schemas = append(k.schemas, s)
}
