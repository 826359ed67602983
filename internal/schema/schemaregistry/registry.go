package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	maxCacheEntries = 1000
	maxCacheBytes   = 32 << 20 // of the responses that the entries were parsed from
	maxFetches      = 16       // at once

	schemaLifetime  = 10 * time.Minute // a registry that is set up again reuses ids
	subjectLifetime = 10 * time.Second // a subject gains versions
	errorLifetime   = 5 * time.Second

	// maxErrors bounds the fetches that fail within errorLifetime. Binary data that begins
	// with a zero byte looks framed, and can name another schema in each record.
	maxErrors = 50
)

var (
	errSlow    = errors.New("the schema registry has not responded yet")
	errResting = fmt.Errorf("the schema registry is left alone for a moment, after %d requests without a result", maxErrors)
)

// Config describes a Registry. All fields are required.
type Config struct {
	Settings // that have passed Check
	ReadFile FileReader
	Dialer   wire.Dialer
	// Patience is how long a caller waits for a fetch, which then goes on in the background.
	// No caller waits again until a fetch has ended within that time.
	Patience time.Duration
}

// A Registry is a bounded cache of a registry's schemas. It fetches a schema when a record
// needs it, and does nothing otherwise. It is safe for concurrent use.
type Registry struct {
	Config
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu          sync.Mutex
	entries     map[entryKey]*entry
	bytes       int   // the sum over entries
	uses        int64 // counts calls of get
	fetches     int   // running now
	slow        bool  // the last fetch outlasted Patience
	errors      int   // fetches that have failed since errorsSince
	errorsSince time.Time
	status      Status
}

// An entryKey names either a schema or a subject.
type entryKey struct {
	id      uint32
	subject string
}

type entry struct {
	schemas []*Schema
	err     error
	bytes   int
	expires time.Time
	lastUse int64
	ready   chan struct{} // nil unless a fetch is running; closed when that has ended or outlasted Patience
}

// Status tells how the registry has responded.
type Status struct {
	Fetched, Failed int64     // fetches since New; a schema that the registry lacks is no failure
	Failure         error     // of the last fetch, or nil
	FailedAt        time.Time // the time of Failure
}

// New returns a registry, or nil if c has no URL. A nil Registry decodes nothing.
func New(c Config) *Registry {
	if c.URL == "" {
		return nil
	}
	r := &Registry{Config: c, entries: map[entryKey]*entry{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close ends the running fetches.
func (r *Registry) Close() {
	if r == nil {
		return
	}
	r.mu.Lock() // so that no fetch starts during Wait
	r.cancel()
	r.mu.Unlock()
	r.running.Wait()
}

// Status returns the counters and the last failure.
func (r *Registry) Status() Status {
	if r == nil {
		return Status{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

// get returns what is known of a key now, and starts a fetch if that is out of date. If ready
// is not nil, the result may be better once ready is closed.
func (r *Registry) get(key entryKey) (_ []*Schema, ready <-chan struct{}, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	e := r.entries[key]
	if e == nil || e.ready == nil && now.After(e.expires) {
		if err := r.admit(now); err == nil {
			e = r.start(key)
		} else if e == nil {
			return nil, nil, err
		}
	}
	r.uses++
	e.lastUse = r.uses
	if r.slow {
		return e.schemas, nil, e.err
	}
	return e.schemas, e.ready, e.err
}

// admit returns why no fetch may start.
func (r *Registry) admit(now time.Time) error {
	if now.Sub(r.errorsSince) > errorLifetime {
		r.errors, r.errorsSince = 0, now
	}
	switch {
	case r.errors >= maxErrors && r.status.Failure != nil:
		return r.status.Failure
	case r.errors >= maxErrors:
		return errResting
	case r.fetches == maxFetches:
		return errSlow
	}
	return r.ctx.Err()
}

func (r *Registry) start(key entryKey) *entry {
	e := r.entries[key]
	if e == nil {
		e = &entry{err: errSlow}
		r.entries[key] = e
	}
	ready := make(chan struct{})
	e.ready = ready
	r.fetches++
	release := sync.OnceFunc(func() { close(ready) })
	impatient := time.AfterFunc(r.Patience, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.slow = true
		release()
	})
	r.running.Go(func() {
		schemas, bytes, err := r.run(r.ctx, key.load)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.slow = !impatient.Stop()
		r.finish(key, e, schemas, bytes, err)
		release()
	})
	return e
}

func (key entryKey) load(f *fetch) ([]*Schema, error) {
	if key.subject != "" {
		return f.keySchemas(key.subject)
	}
	s, err := f.schema(key.id)
	if err != nil {
		return nil, err
	}
	return []*Schema{s}, nil
}

func (r *Registry) finish(key entryKey, e *entry, schemas []*Schema, bytes int, err error) {
	now, lifetime := time.Now(), schemaLifetime
	if key.subject != "" {
		lifetime = subjectLifetime
	}
	if err != nil {
		lifetime, bytes = errorLifetime, 0
		r.errors++
	}
	r.fetches--
	e.ready, e.expires = nil, now.Add(lifetime)
	if cause, failed := errors.AsType[failure](err); failed {
		r.status.Failed++
		r.status.Failure, r.status.FailedAt = cause, now
		if e.err != nil { // what has been fetched before outlasts an outage
			e.err = cause
		}
	} else {
		r.status.Fetched++
		r.status.Failure = nil
		r.bytes += bytes - e.bytes
		e.schemas, e.bytes, e.err = schemas, bytes, err
		if err != nil && key.subject == "" {
			e.err = fmt.Errorf("schema %d: %w", key.id, err)
		}
	}
	for len(r.entries) > maxCacheEntries || r.bytes > maxCacheBytes {
		if !r.evictOne() {
			break
		}
	}
}

// evictOne removes the entry that has gone unused for longest, unless all are being fetched.
func (r *Registry) evictOne() bool {
	var oldest *entry
	var oldestKey entryKey
	for key, e := range r.entries {
		if e.ready == nil && (oldest == nil || e.lastUse < oldest.lastUse) {
			oldest, oldestKey = e, key
		}
	}
	if oldest != nil {
		r.bytes -= oldest.bytes
		delete(r.entries, oldestKey)
	}
	return oldest != nil
}
