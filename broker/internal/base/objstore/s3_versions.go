package objstore

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// A version is an entry of ListObjectVersions: an object's contents, or a delete marker.
type version struct {
	Key      string
	ID       string `xml:"VersionId"`
	IsLatest bool
}

func (s *s3Store) DeleteVersions(ctx context.Context, prefix string, dead func(key string) bool) error {
	if s.deleted.Load() && !s.versioned.Load() {
		return nil // listings cost money
	}
	query := url.Values{"versions": {""}, "prefix": {s.prefix + prefix}}
	for {
		var page struct {
			XMLName                            struct{}  `xml:"ListVersionsResult"`
			Versions                           []version `xml:"Version"`
			Markers                            []version `xml:"DeleteMarker"`
			IsTruncated                        bool
			NextKeyMarker, NextVersionIdMarker string
		}
		list := &request{method: http.MethodGet, query: query, result: &page}
		if err := s.do(ctx, list); err != nil && refused(list) && !s.versioned.Load() {
			return nil // without versioning, neither the call nor the permission is needed
		} else if err != nil {
			return retained(list, err)
		}
		// Markers go last, or a version that is locked would become current again.
		for i, v := range append(page.Versions, page.Markers...) {
			key, current := strings.TrimPrefix(v.Key, s.prefix), v.IsLatest && i < len(page.Versions)
			continues := page.IsTruncated && v.Key == page.NextKeyMarker && i >= len(page.Versions)
			if current || continues || !dead(key) {
				continue
			}
			remove := &request{method: http.MethodDelete, key: key, query: url.Values{"versionId": {v.ID}}}
			if err := ignoreMissing(s.do(ctx, remove)); err != nil {
				return retained(remove, err)
			}
		}
		if !page.IsTruncated {
			return nil
		}
		if page.NextKeyMarker == query.Get("key-marker") && page.NextVersionIdMarker == query.Get("version-id-marker") {
			return errEndlessListing
		}
		query.Set("key-marker", page.NextKeyMarker)
		query.Set("version-id-marker", page.NextVersionIdMarker)
	}
}

// refused reports whether the store responded, and a retry would get the same response.
func refused(r *request) bool {
	return r.status != 0 && r.status < 500 && r.status != http.StatusTooManyRequests || r.status == http.StatusNotImplemented
}

func retained(r *request, err error) error {
	if refused(r) {
		return fmt.Errorf("%w: %w", ErrRetained, err)
	}
	return err
}
