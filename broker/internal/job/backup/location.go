package backup

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/wire"
)

const maxURLBytes = 512

// noRoot is the value of backup-root that allows no URL.
const noRoot = "none"

// canonical returns a URL in a form that ends in a slash and can be compared by prefix.
func canonical(raw string) (string, error) {
	u, err := url.Parse(raw)
	if err == nil {
		_, err = objstore.Open(objstore.Config{URL: raw, Getenv: func(string) string { return "" }})
	}
	if err != nil || len(raw) > maxURLBytes || strings.ContainsFunc(u.Path, unicode.IsControl) {
		// The value is not repeated, since it may hold a secret.
		return "", invalid("a backup URL is s3://bucket/prefix or file:///absolute/dir, of at most %d bytes, without credentials or a query", maxURLBytes)
	}
	return normalize(raw), nil
}

// normalize is canonical for a URL that has been checked.
func normalize(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return raw
	}
	if u.Scheme == "file" {
		u.Host = ""
	}
	return u.Scheme + "://" + u.Host + strings.TrimSuffix(path.Clean("/"+u.Path), "/") + "/"
}

// CheckRoot returns why root cannot be the setting backup-root.
func CheckRoot(root string) error {
	if _, err := canonical(root); err != nil && root != "" && root != noRoot {
		return errors.New("backup-root must be s3://bucket/prefix, file:///absolute/dir or none")
	}
	return nil
}

// checkCaller keeps anonymous clients of other hosts from choosing where the brokers read
// and write. With logins, package access has required a superuser.
func (c *Config) checkCaller(who *admission.Caller) error {
	if c.Root != "" || who.Guard != nil || who.Host.IsLoopback() {
		return nil
	}
	return wire.Errorf(wire.CodeDenied, "without logins only a client on loopback may name any URL; set backup-root on the brokers, for example to this URL")
}

// CheckURL returns why a superuser or an anonymous caller may not name a URL, or nil.
func (c *Config) CheckURL(who *admission.Caller, url string) error {
	_, err := c.OpenStore(url)
	return cmp.Or(c.checkCaller(who), err)
}

// OpenStore returns the store at a URL without accessing it, if this broker may use it.
func (c *Config) OpenStore(url string) (objstore.Store, error) {
	r, err := c.open(context.Background(), url)
	return r.Store, err
}

// ScheduleURL returns where the scheduled backups go, or "".
func (s *Service) ScheduleURL() string {
	if schedule := s.state().Schedule; schedule != nil {
		return schedule.URL
	}
	return ""
}

// open returns the repository at a URL without accessing it, if this broker may use it.
func (c *Config) open(ctx context.Context, raw string) (r repo.Repo, _ error) {
	location, err := canonical(raw)
	if err != nil {
		return r, err
	}
	if root, err := canonical(c.Root); c.Root != "" && (err != nil || !strings.HasPrefix(location, root)) {
		return r, wire.Errorf(wire.CodeDenied, "the broker's backup-root is %s, which does not include %s", c.Root, raw)
	}
	for _, dir := range c.Node.Dirs().Paths() {
		if abs, err := filepath.Abs(dir); err == nil && strings.HasPrefix(location, "file://"+abs+"/") {
			return r, invalid("%s is inside a data directory", raw)
		}
	}
	config := c.Store
	if config.URL = raw; strings.HasPrefix(location, "file:") {
		config.Endpoint = ""
	}
	store, err := objstore.Open(config)
	if err != nil {
		return r, invalid("%v", err)
	}
	return repo.Repo{Store: store, Context: ctx}, nil
}

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}
