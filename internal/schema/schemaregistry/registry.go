package schemaregistry

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	maxCacheEntries = 1000
	maxCacheBytes   = 32 << 20 // of parsed schemas
)

// Config describes a Registry. All fields but Patience are required.
type Config struct {
	Settings // that have passed Check
	ReadFile FileReader
	Dialer   wire.Dialer
	// Patience is how long a Decoder with a Budget.Wait waits for a fetch, which then goes on in the
	// background. No such Decoder waits for that Subject again until a fetch has ended within that time.
	Patience time.Duration
}

// A Registry is a bounded cache of a registry's schemas. It fetches a schema when a record
// needs it, and does nothing otherwise. It is safe for concurrent use.
type Registry struct {
	Config
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	large   chan struct{} // held by the one fetch that has exceeded smallFetchBytes
	parsing sync.Mutex

	mu       sync.Mutex
	entries  map[entryKey]*entry
	accounts map[Subject]*account
	bytes    int   // the sum over entries
	uses     int64 // counts calls of get
	fetches  int   // running now
	status   Status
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
	r := &Registry{Config: c, large: make(chan struct{}, 1), entries: map[entryKey]*entry{}, accounts: map[Subject]*account{}}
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

// get returns what is known of a key now, and starts a fetch if that is out of date. If the caller
// should wait for a better result, get also returns a function that does so until stop is closed.
// A patient caller waits for the whole fetch, with its retries.
func (r *Registry) get(key entryKey, keyID uint32, patient bool) (_ content, wait func(stop <-chan struct{}) (content, error), _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[key]
	if e == nil || e.done == nil && time.Since(e.fetched) >= e.lifetime(keyID) {
		err := r.admit(key.Subject)
		switch {
		case err == nil:
			e = r.start(key)
		case e == nil:
			return content{}, nil, err
		case e.err == nil:
			return e.content, nil, err
		}
	}
	r.uses++
	e.lastUse = r.uses
	switch {
	case e.done == nil:
	case patient && !time.Now().Before(e.account.outageUntil):
		wait = r.waiter(e, e.done)
	case !patient && !e.account.slow:
		wait = r.waiter(e, e.due)
	}
	return e.content, wait, e.err
}

func (r *Registry) waiter(e *entry, ready <-chan struct{}) func(<-chan struct{}) (content, error) {
	return func(stop <-chan struct{}) (content, error) {
		select {
		case <-ready:
		case <-stop:
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		return e.content, e.err
	}
}

// admit returns why no fetch may start.
func (r *Registry) admit(of Subject) error {
	if a := r.accounts[of]; a != nil {
		if err := a.admit(time.Now()); err != nil {
			return err
		}
	}
	if r.fetches == maxFetches || r.ctx.Err() != nil {
		return errSlow
	}
	return nil
}

func (r *Registry) start(key entryKey) *entry {
	began := time.Now()
	a, e := r.accounts[key.Subject], r.entries[key]
	if a == nil {
		a = &account{errorsSince: began}
		r.accounts[key.Subject] = a
	}
	if e == nil {
		e = &entry{account: a}
		r.entries[key] = e
		a.entries++
	}
	if e.err == nil {
		e.err = a.pending()
	}
	r.fetches++
	a.fetches++
	done, due := make(chan struct{}), make(chan struct{})
	e.done, e.due = done, due
	release := sync.OnceFunc(func() { close(due) })
	impatient := time.AfterFunc(r.Patience, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		a.slow = true
		release()
	})
	r.running.Go(func() {
		c, err := r.fetch(key)
		r.mu.Lock()
		defer r.mu.Unlock()
		a.slow = !impatient.Stop()
		r.finish(e, began, c, err)
		release()
		close(done)
	})
	return e
}

func (r *Registry) finish(e *entry, began time.Time, c content, err error) {
	now := time.Now()
	r.fetches--
	e.done, e.due, e.fetched = nil, nil, now
	if cause, failed := errors.AsType[failure](err); failed {
		r.status.Failed++
		r.status.Failure, r.status.FailedAt = cause, now
		e.err = cause
	} else {
		r.status.Fetched++
		r.status.Failure = nil
		r.bytes += c.memory() - e.memory()
		e.rechecks++
		if c.versions() != e.versions() {
			e.rechecks = 0
		}
		e.content, e.err = c, err
	}
	e.account.finish(began, now, err, r.status.Failure)
	for len(r.entries) > maxCacheEntries || r.bytes > maxCacheBytes {
		if !r.evictOne(e) {
			break
		}
	}
}

// evictOne removes an entry other than newest, unless all are being fetched.
func (r *Registry) evictOne(newest *entry) bool {
	var victim *entry
	var victimKey entryKey
	for key, e := range r.entries {
		if e != newest && e.done == nil && (victim == nil || e.evictsBefore(victim)) {
			victim, victimKey = e, key
		}
	}
	if victim == nil {
		return false
	}
	r.bytes -= victim.memory()
	delete(r.entries, victimKey)
	victim.account.entries--
	if victim.account.entries == 0 {
		delete(r.accounts, victimKey.Subject)
	}
	return true
}
