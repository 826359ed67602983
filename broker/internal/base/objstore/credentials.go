package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"
)

type credentials struct{ id, secret, token string }

const (
	refreshAhead = 5 * time.Minute // of the expiry, but at most half the lifetime
	refreshPause = 5 * time.Second // between two attempts
	issueTimeout = 30 * time.Second
)

// A keychain finds the credentials for each request, and caches temporary ones.
// It is safe for concurrent use.
type keychain struct {
	now          func() time.Time
	mode, region string // mode is Config.Credentials
	getenv       func(string) string
	sts, local   *http.Client // local bypasses proxies

	refreshing chan struct{} // held while an issuer is asked

	mu     sync.Mutex
	cached lease
}

// A lease is the outcome of asking an issuer.
type lease struct {
	credentials
	issuer             string
	asked              time.Time
	refreshAt, expires time.Time
	err                error // of the last attempt
}

// An issuer hands out temporary credentials.
type issuer struct {
	name  string // for errors
	key   string // its configuration, a change of which voids the cache
	issue func(context.Context) (issued, error)
}

func newKeychain(c Config, region string) *keychain {
	k := &keychain{now: c.now, mode: c.Credentials, region: region, sts: newHTTPClient(), local: newHTTPClient(), refreshing: make(chan struct{}, 1)}
	k.getenv = func(name string) string { return strings.TrimSpace(c.Getenv(name)) }
	k.local.Transport.(*http.Transport).Proxy = nil
	return k
}

// get reads the configuration anew each time, so a rotated file applies at once.
func (k *keychain) get(ctx context.Context) (credentials, error) {
	static, from, err := k.find()
	if from == nil {
		return static, err
	}
	l := k.leaseOf(from)
	if k.now().Before(l.refreshAt) || len(k.refreshing) > 0 && k.now().Before(l.expires) {
		return l.use(k.now())
	}
	select {
	case k.refreshing <- struct{}{}:
		defer func() { <-k.refreshing }()
	case <-ctx.Done():
		return credentials{}, ctx.Err()
	}
	if l = k.leaseOf(from); !k.now().Before(l.refreshAt) {
		limited, cancel := context.WithTimeout(ctx, issueTimeout)
		defer cancel()
		got, err := from.issue(limited)
		if ctx.Err() != nil { // not the issuer's failure
			return credentials{}, ctx.Err()
		}
		l.renew(from.name, got, err, k.now())
		k.mu.Lock()
		k.cached = l
		k.mu.Unlock()
	}
	return l.use(k.now())
}

func (k *keychain) leaseOf(from *issuer) lease {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cached.issuer != from.key {
		return lease{issuer: from.key}
	}
	return k.cached
}

// refused brings the refresh of c forward, and reports whether it is due now.
func (k *keychain) refused(c credentials, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cached.credentials != c {
		return k.cached.id != "" // another request has refreshed them
	}
	k.cached.refreshAt = k.cached.asked.Add(refreshPause)
	return !now.Before(k.cached.refreshAt)
}

// renew keeps the old credentials if the issuer has failed.
func (l *lease) renew(name string, got issued, err error, now time.Time) {
	if got.Expiration.IsZero() {
		got.Expiration = now.AddDate(100, 0, 0)
	}
	switch {
	case err != nil:
	case got.AccessKeyID == "" || got.SecretAccessKey == "":
		err = errors.New("the response lacks AccessKeyId or SecretAccessKey")
	case !now.Before(got.Expiration):
		err = fmt.Errorf("they expired at %s; check this host's clock", got.Expiration.Format(time.RFC3339))
	}
	if l.asked = now; err != nil {
		l.refreshAt, l.err = now.Add(refreshPause), fmt.Errorf("credentials from %s: %w", name, err)
		return
	}
	l.credentials, l.err = credentials{got.AccessKeyID, got.SecretAccessKey, cmp.Or(got.SessionToken, got.Token)}, nil
	l.expires, l.refreshAt = got.Expiration, got.Expiration.Add(-min(refreshAhead, got.Expiration.Sub(now)/2))
}

func (l *lease) use(now time.Time) (credentials, error) {
	if l.err != nil && !now.Before(l.expires) {
		return credentials{}, l.err
	}
	return l.credentials, nil
}

// find returns either static credentials or an issuer.
func (k *keychain) find() (c credentials, _ *issuer, _ error) {
	switch k.mode {
	case "container":
		return c, &issuer{"the container endpoint", k.mode, k.askContainer}, nil
	case "instance":
		return c, &issuer{"the instance metadata service", k.mode, k.askInstance}, nil
	}
	c = credentials{k.getenv("AWS_ACCESS_KEY_ID"), k.getenv("AWS_SECRET_ACCESS_KEY"), k.getenv("AWS_SESSION_TOKEN")}
	switch {
	case c.id != "" && c.secret != "":
		return c, nil, nil
	case c.id != "" || c.secret != "":
		return c, nil, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
	}
	p, unreadable := loadProfile(k.getenv)
	c = credentials{p.get("aws_access_key_id"), p.get("aws_secret_access_key"), p.get("aws_session_token")}
	switch command := p.values["credential_process"]; {
	case c.id != "" && c.secret != "":
		return c, nil, nil
	case c.id != "" || c.secret != "":
		return c, nil, fmt.Errorf("AWS profile %q must set both aws_access_key_id and aws_secret_access_key", p.name)
	case k.getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return c, k.webIdentity(k.getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), k.getenv("AWS_ROLE_ARN"), k.getenv("AWS_ROLE_SESSION_NAME")), nil
	case p.get("web_identity_token_file") != "":
		return c, k.webIdentity(p.get("web_identity_token_file"), p.get("role_arn"), p.get("role_session_name")), nil
	case p.get("role_arn") != "":
		return c, nil, fmt.Errorf("AWS profile %q has a role_arn without a web_identity_token_file; assume such a role through credential_process", p.name)
	case command != "":
		return c, &issuer{"credential_process", command, func(ctx context.Context) (issued, error) { return runProcess(ctx, command) }}, nil
	}
	return c, nil, fmt.Errorf("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_WEB_IDENTITY_TOKEN_FILE or AWS_SHARED_CREDENTIALS_FILE, "+
		"or set tier-credentials to container or instance: %w", cmp.Or(unreadable, fmt.Errorf("AWS profile %q has none", p.name)))
}
