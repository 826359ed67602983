package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// An s3Store is a prefix of an S3 bucket.
type s3Store struct {
	client         *http.Client
	listings       *http.Client
	base           url.URL // of the bucket, without a trailing slash
	bucket, prefix string  // the prefix is empty or ends in a slash
	region         string
	purpose        string
	keys           *keychain
	downloads      window
	partBytes      int
	backoff        time.Duration        // before the first retry, at most
	versioned      atomic.Bool          // a response has shown that the bucket has versions
	deleted        atomic.Bool          // a deletion has succeeded, whose response would have shown it
	locksDenied    atomic.Pointer[bool] // nil until the bucket has been asked for a lock
}

func newS3(c Config, bucket, prefix string) (backend, error) {
	region := cmp.Or(c.Region, c.Getenv("AWS_REGION"), c.Getenv("AWS_DEFAULT_REGION"), "us-east-1")
	endpoint := cmp.Or(c.Endpoint, c.Getenv("AWS_ENDPOINT_URL_S3"), c.Getenv("AWS_ENDPOINT_URL"))
	purpose := cmp.Or(c.Purpose, "tier")
	if !bucketName.MatchString(region) {
		return nil, fmt.Errorf("%s-region %q is not a region such as eu-west-1", purpose, region)
	}
	base, err := url.Parse(strings.TrimRight(cmp.Or(endpoint, "https://s3."+region+".amazonaws.com"), "/"))
	if err != nil || base.Scheme != "http" && base.Scheme != "https" || base.Host == "" || base.User != nil || base.RawQuery != "" {
		return nil, errors.New(purpose + "-endpoint must be http://host:port or https://host:port, without credentials or a query")
	}
	// A wildcard certificate does not cover a bucket name with dots.
	if c.Addressing == "virtual" || c.Addressing != "path" && endpoint == "" && !strings.Contains(bucket, ".") {
		base.Host = bucket + "." + base.Host
	} else {
		base.Path += "/" + bucket
	}
	if prefix != "" {
		prefix += "/"
	}
	return &s3Store{client: newHTTPClient(), listings: newListingClient(), base: *base, bucket: bucket, prefix: prefix, region: region, purpose: purpose,
		keys: newKeychain(c, region), partBytes: partBytes, backoff: 100 * time.Millisecond}, nil
}

func (s *s3Store) Get(ctx context.Context, key string, off int64, p []byte) error {
	return s.stream(ctx, key, off, int64(len(p)), func(r io.Reader) error {
		n, err := fill(r, p)
		if err == nil && n < len(p) {
			return ErrMissing
		}
		return err
	})
}

func (s *s3Store) stream(ctx context.Context, key string, off, n int64, read func(io.Reader) error) error {
	return s.do(ctx, &request{method: http.MethodGet, key: key, off: off, length: n, read: read})
}

func (s *s3Store) Delete(ctx context.Context, key string) error {
	err := s.do(ctx, &request{method: http.MethodDelete, key: key})
	if err == nil {
		s.deleted.Store(true)
	}
	return ignoreMissing(err)
}

func ignoreMissing(err error) error {
	if errors.Is(err, ErrMissing) {
		return nil
	}
	return err
}

var errEndlessListing = errors.New("the object store returned a truncated listing that cannot be continued")

func (s *s3Store) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return s.listAfter(ctx, prefix, "")
}

func (s *s3Store) listAfter(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		query := url.Values{"list-type": {"2"}, "prefix": {s.prefix + prefix}}
		if after != "" {
			query.Set("start-after", s.prefix+after)
		}
		for {
			var page struct {
				XMLName               struct{} `xml:"ListBucketResult"`
				Contents              []Object
				IsTruncated           bool
				NextContinuationToken string
			}
			err := s.do(ctx, &request{method: http.MethodGet, query: query, result: &page})
			if token := page.NextContinuationToken; err == nil && page.IsTruncated && (token == "" || token == query.Get("continuation-token")) {
				err = errEndlessListing
			}
			if err != nil {
				yield(Object{}, err)
				return
			}
			for _, o := range page.Contents {
				if !yield(Object{strings.TrimPrefix(o.Key, s.prefix), o.Size}, nil) {
					return
				}
			}
			if !page.IsTruncated {
				return
			}
			query.Set("continuation-token", page.NextContinuationToken)
		}
	}
}
