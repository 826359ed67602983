package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

const (
	// maxRefusals ends a call of DeleteVersions, since a bucket may keep years of locked versions.
	maxRefusals = 64
	// maxKeyVersions bounds memory. Brokers write a key again only when they retry.
	maxKeyVersions = 100_000
)

// A version is an entry of ListObjectVersions: an object's contents, or a delete marker.
type version struct {
	Key      string
	ID       string `xml:"VersionId"`
	IsLatest bool

	marker bool
}

// A history is all that a bucket has under one key.
type history struct {
	key               string
	contents, markers []version
}

// errNoVersions says that a store has no versions, and so needs neither the call nor the permission.
var errNoVersions = errors.New("the store lists no versions")

type versionPage struct {
	XMLName                            struct{}  `xml:"ListVersionsResult"`
	Versions                           []version `xml:"Version"`
	Markers                            []version `xml:"DeleteMarker"`
	IsTruncated                        bool
	NextKeyMarker, NextVersionIdMarker string
}

// listVersions returns a page whose Versions include the markers, and ascend by key.
func (s *s3Store) listVersions(ctx context.Context, query url.Values) (page versionPage, _ error) {
	list := &request{method: http.MethodGet, query: query, result: &page}
	switch err := s.do(ctx, list); {
	case err == nil:
	case !refused(list) || query.Has("version-id-marker"):
		return page, err
	case list.status == http.StatusNotImplemented || !s.versioned.Load():
		return page, errNoVersions
	default:
		return page, fmt.Errorf("%w: %w", ErrVersionsDenied, err)
	}
	if page.IsTruncated && page.NextKeyMarker == query.Get("key-marker") && page.NextVersionIdMarker == query.Get("version-id-marker") {
		return page, errEndlessListing
	}
	for _, m := range page.Markers {
		m.marker = true
		page.Versions = append(page.Versions, m)
	}
	slices.SortStableFunc(page.Versions, func(a, b version) int { return cmp.Compare(a.Key, b.Key) })
	return page, nil
}

// histories yields a key once the listing has passed it, so the caller may delete its versions.
func (s *s3Store) histories(ctx context.Context, prefix, after string) iter.Seq2[history, error] {
	return func(yield func(history, error) bool) {
		query := url.Values{"versions": {""}, "prefix": {s.prefix + prefix}}
		if after != "" {
			query.Set("key-marker", s.prefix+after)
		}
		var h history
		for more := true; more; {
			page, err := s.listVersions(ctx, query)
			if len(h.contents)+len(h.markers) > maxKeyVersions {
				err = fmt.Errorf("%s has more than %d versions", h.key, maxKeyVersions)
			}
			if err != nil {
				yield(history{}, err)
				return
			}
			for _, v := range page.Versions {
				if key := strings.TrimPrefix(v.Key, s.prefix); key != h.key {
					if h.key > after && !yield(h, nil) {
						return
					}
					h = history{key: key}
				}
				if v.marker {
					h.markers = append(h.markers, v)
				} else {
					h.contents = append(h.contents, v)
				}
			}
			more = page.IsTruncated
			query.Set("key-marker", page.NextKeyMarker)
			query.Set("version-id-marker", page.NextVersionIdMarker)
		}
		if h.key > after {
			yield(h, nil)
		}
	}
}

func (s *s3Store) ListKept(ctx context.Context, prefix, after string) iter.Seq2[KeptObject, error] {
	return func(yield func(KeptObject, error) bool) {
		empty := true
		for h, err := range s.histories(ctx, prefix, after) {
			empty = false
			if err == errNoVersions {
				s.listUnversioned(ctx, prefix, after, yield)
				return
			}
			if errors.Is(err, ErrVersionsDenied) {
				if yield(KeptObject{}, err) {
					s.listCurrent(ctx, prefix, after, yield)
				}
				return
			}
			current := slices.ContainsFunc(h.contents, func(v version) bool { return v.IsLatest })
			if (err != nil || len(h.contents) > 0) && !yield(KeptObject{h.key, !current}, err) {
				return
			}
		}
		if empty { // some gateways list no version of an unversioned object
			s.listCurrent(ctx, prefix, after, yield)
		}
	}
}

// listUnversioned first looks at an object, since only such a response shows that a bucket is versioned.
func (s *s3Store) listUnversioned(ctx context.Context, prefix, after string, yield func(KeptObject, error) bool) {
	for o, err := range s.List(ctx, "") {
		if err == nil {
			_, _ = s.peek(ctx, o.Key) // the listing below reports a store that fails
		}
		break
	}
	if s.versioned.Load() {
		if _, err := s.listVersions(ctx, url.Values{"versions": {""}, "prefix": {s.prefix + prefix}}); err != errNoVersions {
			err = cmp.Or(err, ErrVersionsDenied)
			if !yield(KeptObject{}, err) || !errors.Is(err, ErrVersionsDenied) {
				return
			}
		}
	}
	s.listCurrent(ctx, prefix, after, yield)
}

func (s *s3Store) listCurrent(ctx context.Context, prefix, after string, yield func(KeptObject, error) bool) {
	for o, err := range s.listAfter(ctx, prefix, after) {
		if !yield(KeptObject{Key: o.Key}, err) {
			return
		}
	}
}

// A VersionSweep lets DeleteVersions continue behind the versions that it was refused.
// The zero value starts at the first key.
type VersionSweep struct {
	Refusals int // in the last call

	after   string
	refusal error // the first of this pass
}

// Paused reports whether the last call has stopped before the last key because of its refusals.
func (s *VersionSweep) Paused() bool { return s.Refusals == maxRefusals }

func (s *s3Store) DeleteVersions(ctx context.Context, prefix string, sweep *VersionSweep, dead func(key string) bool) error {
	if s.deleted.Load() && !s.versioned.Load() {
		return nil // listings cost money
	}
	sweep.Refusals = 0
	for h, err := range s.histories(ctx, prefix, sweep.after) {
		if err == nil {
			err = s.deleteHistory(ctx, h, dead)
		}
		switch {
		case err == nil || err == errNoVersions:
			continue
		case errors.Is(err, ErrVersionsDenied):
			return fmt.Errorf("%w: %w", ErrRetained, err)
		case !errors.Is(err, ErrRetained):
			return err
		}
		sweep.Refusals++
		sweep.after, sweep.refusal = h.key, cmp.Or(sweep.refusal, err)
		if sweep.Refusals == maxRefusals {
			return sweep.refusal
		}
	}
	refusal := sweep.refusal
	sweep.after, sweep.refusal = "", nil
	return refusal
}

// deleteHistory spares the markers if a version stays, which would otherwise become current again.
func (s *s3Store) deleteHistory(ctx context.Context, h history, dead func(key string) bool) (refusal error) {
	old := append(slices.DeleteFunc(h.contents, func(v version) bool { return v.IsLatest }), h.markers...)
	if len(old) == 0 || !dead(h.key) {
		return nil
	}
	for _, v := range old {
		if v.marker && refusal != nil {
			break
		}
		remove := &request{method: http.MethodDelete, key: h.key, query: url.Values{"versionId": {v.ID}}}
		if err := ignoreMissing(s.do(ctx, remove)); err != nil && refused(remove) {
			refusal = fmt.Errorf("%w: %w", ErrRetained, err)
		} else if err != nil {
			return err
		}
	}
	return refusal
}

// refused reports whether the store responded, and a retry would get the same response.
func refused(r *request) bool {
	return r.status != 0 && r.status < 500 && r.status != http.StatusTooManyRequests || r.status == http.StatusNotImplemented
}
