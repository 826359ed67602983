package schemaregistry

import "time"

const (
	schemaLifetime  = 10 * time.Minute // a registry that is set up again reuses ids
	subjectLifetime = 10 * time.Second // a subject gains versions
	errorLifetime   = 5 * time.Second

	// maxRechecks bounds the fetches that unknown ids cause ahead of subjectLifetime, while the
	// subject stays the same. The first key of a new version needs one. Plain keys use them up.
	maxRechecks = 2
)

// An entryKey names the schema that an id has for a Subject, or with id 0 a keySubject.
type entryKey struct {
	Subject
	id uint32
}

// content is the result of a fetch. At most one field is set.
type content struct {
	schema *Schema
	keys   *keySubject
}

// memory estimates the bytes that c keeps alive.
func (c content) memory() int {
	bytes := c.schema.memory()
	if c.keys != nil {
		for _, s := range c.keys.schemas {
			bytes += s.memory()
		}
	}
	return bytes
}

func (c content) versions() int {
	if c.keys == nil {
		return -1
	}
	return len(c.keys.ids)
}

// An entry is a place in the cache. The Registry's mutex guards it.
type entry struct {
	content        // outlasts a failure
	err      error // why content is missing or may be out of date
	account  *account
	fetched  time.Time // when the last fetch ended
	rechecks int
	lastUse  int64

	// Both are nil unless a fetch is running.
	done chan struct{} // closed when the fetch has ended
	due  chan struct{} // closed when it has ended or outlasted Patience
}

// lifetime returns how long the last fetch is valid. For a keySubject, keyID is the id in question, or 0.
func (e *entry) lifetime(keyID uint32) time.Duration {
	switch {
	case e.err != nil:
		return errorLifetime
	case e.keys == nil || e.keys.has(keyID):
		return schemaLifetime
	case keyID != 0 && e.rechecks < maxRechecks:
		return 0
	}
	return subjectLifetime
}

// evictsBefore puts errors first, so that one topic's unknown ids displace no schema of another.
func (e *entry) evictsBefore(other *entry) bool {
	if isEmpty := e.content == (content{}); isEmpty != (other.content == content{}) {
		return isEmpty
	}
	return e.lastUse < other.lastUse
}
