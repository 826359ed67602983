package oauth

import (
	"cmp"
	"context"
	"net/url"
	"sync"
	"time"
)

const (
	retryPause = time.Second
	// patience is how long a caller waits for a newer token while the old one is valid.
	patience        = time.Second
	assumedLifetime = time.Minute
)

// A Source is a wire.TokenSource for the client credentials grant. It uses no wall clock,
// and is safe for concurrent use.
type Source struct {
	client   Client
	endpoint string
	grant    url.Values

	mu       sync.Mutex
	token    string
	expires  time.Time
	next     time.Time     // no request begins before it
	err      error         // of the last request
	fetching chan struct{} // closed when the request in progress ends; nil: there is none
}

// NewSource returns a source that has requested nothing yet. scope may be empty.
func NewSource(c Client, endpoint, scope string) *Source {
	grant := url.Values{"grant_type": {"client_credentials"}}
	if scope != "" {
		grant.Set("scope", scope)
	}
	return &Source{client: c, endpoint: endpoint, grant: grant}
}

// Token returns a cached token, or requests one once two fifths of its lifetime have passed.
// That precedes the renewal of a connection. While the provider fails, the old token serves
// until it expires.
func (s *Source) Token(ctx context.Context) (string, error) {
	if fetching, valid := s.maybeFetch(); fetching != nil {
		var enough <-chan time.Time
		if valid > 0 {
			enough = time.After(min(patience, valid/2))
		}
		select {
		case <-fetching:
		case <-enough:
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil && !time.Now().Before(s.expires) {
		return "", s.err
	}
	return s.token, nil
}

// maybeFetch returns the request in progress, if any, and how long the cached token lasts.
func (s *Source) maybeFetch() (fetching <-chan struct{}, valid time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fetching == nil && !time.Now().Before(s.next) {
		s.fetching = make(chan struct{})
		go s.fetch()
	}
	return s.fetching, time.Until(s.expires)
}

// fetch outlasts the caller that began it, since others share its result.
func (s *Source) fetch() {
	began := time.Now()
	t, err := s.client.Request(context.Background(), s.endpoint, s.grant)
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.fetching)
	s.fetching, s.err = nil, err
	if err != nil {
		s.next = time.Now().Add(retryPause)
		return
	}
	lifetime := cmp.Or(t.Lifetime, assumedLifetime)
	s.token, s.next = t.Access, began.Add(lifetime/5*2)
	s.expires = began.Add(max(lifetime-time.Second, lifetime/2)) // providers round the expiry down
}
