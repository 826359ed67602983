package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// maxResponse bounds an XML response, in bytes.
const maxResponse = 8 << 20

func newHTTPClient() *http.Client {
	return &http.Client{
		// A redirect would carry the session token to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy:                 http.ProxyFromEnvironment,
			DialContext:           dialWithProgress,
			TLSHandshakeTimeout:   5 * time.Second,
			ResponseHeaderTimeout: 15 * time.Second,
			IdleConnTimeout:       15 * time.Second,
			MaxIdleConnsPerHost:   128, // the tier's downloads at once, by default
			DisableCompression:    true,
		},
	}
}

// newListingClient waits for a response until stallTimeout. A store looks at up to a thousand
// objects before it begins a listing, so a busy one takes many times as long as for a download.
func newListingClient() *http.Client {
	c := newHTTPClient()
	c.Transport.(*http.Transport).ResponseHeaderTimeout = 0
	return c
}

// A request is one S3 call, which may be repeated.
type request struct {
	method string
	key    string // "" addresses the bucket
	query  url.Values
	body   []byte
	header http.Header

	off, length int64
	read        func(io.Reader) error // receives that range of the object

	result any // receives the XML response
	status int // of the response
	answer http.Header
}

func (s *s3Store) url(r *request) string {
	u := s.base
	u.Path += "/"
	if r.key != "" {
		u.Path += s.prefix + r.key
	}
	u.RawPath, u.RawQuery = canonicalPath(u.Path), canonicalQuery(r.query)
	return u.String()
}

// attempt sends r once. With an error it reports whether a retry may help.
func (s *s3Store) attempt(ctx context.Context, r *request) (retry bool, err error) {
	c, err := s.keys.get(ctx)
	if err != nil {
		return false, err
	}
	req, err := http.NewRequestWithContext(ctx, r.method, s.url(r), bytes.NewReader(r.body))
	if err != nil {
		return false, err
	}
	if r.read != nil {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", r.off, r.off+r.length-1))
	}
	maps.Copy(req.Header, r.header)
	bodyHash := "UNSIGNED-PAYLOAD"
	if r.header.Get(checksumHeader) == "" {
		bodyHash = fmt.Sprintf("%x", sha256.Sum256(r.body))
		if r.method == http.MethodPut {
			// Object Lock requires a checksum besides the signed hash, and every store knows this one.
			sum := md5.Sum(r.body)
			req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
		}
	}
	send := func() (*http.Response, error) {
		sign(req, bodyHash, c, s.region, s.keys.now())
		if r.query.Has("prefix") {
			return s.listings.Do(req)
		}
		return s.client.Do(req)
	}
	if r.read != nil {
		send = s.downloads.pace(ctx, send)
	}
	resp, err := send()
	if err != nil {
		timeout, ok := err.(net.Error) // the caller has waited long enough to be told
		return !ok || !timeout.Timeout(), err
	}
	defer resp.Body.Close()
	r.status, r.answer = resp.StatusCode, resp.Header
	if id := resp.Header.Get("X-Amz-Version-Id"); id != "" && id != "null" || resp.Header.Get("X-Amz-Delete-Marker") == "true" {
		s.versioned.Store(true)
	}
	ok := resp.StatusCode/100 == 2
	if ok && r.read != nil {
		return r.readRange(resp)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return true, err
	}
	// CompleteMultipartUpload sends its status before it knows the outcome.
	var e serviceError
	if xml.Unmarshal(body, &e) == nil || !ok {
		return e.temporary(resp.StatusCode) || e.staleKey() && s.keys.refused(c, s.keys.now()), s.explain(e, resp, c)
	}
	if r.result == nil {
		return false, nil
	}
	if err := xml.Unmarshal(body, r.result); err != nil {
		return true, fmt.Errorf("the endpoint did not send an S3 response: %w", err)
	}
	return false, nil
}

func (r *request) readRange(resp *http.Response) (retry bool, err error) {
	if r.off > 0 && !strings.HasPrefix(resp.Header.Get("Content-Range"), fmt.Sprintf("bytes %d-", r.off)) {
		return false, fmt.Errorf("the endpoint ignored the range from byte %d", r.off)
	}
	// The headers tell where the object ends. A body that ends sooner has been cut off.
	length := r.length
	var first, last int64
	if _, err := fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-%d", &first, &last); err == nil {
		length = min(length, last+1-first)
	} else if resp.ContentLength >= 0 {
		length = min(length, resp.ContentLength)
	}
	err = r.read(io.LimitReader(io.MultiReader(resp.Body, brokenReader{}), length))
	return err != ErrMissing, err
}

type brokenReader struct{}

func (brokenReader) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

type serviceError struct {
	XMLName               struct{} `xml:"Error"`
	Code, Message, Region string
}

func (e serviceError) temporary(status int) bool {
	switch e.Code {
	case "InternalError", "SlowDown", "ServiceUnavailable", "RequestTimeout", "XAmzContentSHA256Mismatch", "BadDigest", "XAmzContentChecksumMismatch":
		return true
	}
	return status >= 500 && status != http.StatusNotImplemented || status == http.StatusTooManyRequests
}

func (e serviceError) staleKey() bool {
	switch e.Code {
	case "ExpiredToken", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired", "InvalidAccessKeyId":
		return true
	}
	return false
}

// explain turns a refusal into an error that names the setting at fault.
func (s *s3Store) explain(e serviceError, resp *http.Response, c credentials) error {
	switch e.Code {
	case "NoSuchKey", "NoSuchUpload", "InvalidRange":
		return fmt.Errorf("%s: %w", e.Code, ErrMissing)
	case "InvalidObjectState":
		return fmt.Errorf("%s: %w", e.Code, ErrArchived)
	case "NoSuchBucket":
		return fmt.Errorf("%s: bucket %q does not exist at %s; check the URL and %s-endpoint", e.Code, s.bucket, s.base.Host, s.purpose)
	case "InvalidAccessKeyId":
		return fmt.Errorf("%s: access key %q is unknown to %s", e.Code, c.id, s.base.Host)
	case "SignatureDoesNotMatch":
		return fmt.Errorf("%s: the secret key for access key %q is wrong", e.Code, c.id)
	case "ExpiredToken", "InvalidToken", "InvalidTokenId":
		return fmt.Errorf("%s: the session token for access key %q is invalid or has expired", e.Code, c.id)
	case "AccessDenied":
		return fmt.Errorf("%s: access key %q lacks a permission on bucket %q: %.200q", e.Code, c.id, s.bucket, e.Message)
	}
	if region := cmp.Or(e.Region, resp.Header.Get("X-Amz-Bucket-Region"), s.region); region != s.region {
		return fmt.Errorf("bucket %q is in region %q, not %q; set %s-region", s.bucket, region, s.region, s.purpose)
	}
	return fmt.Errorf("HTTP status %d, code %.60q: %.200q", resp.StatusCode, e.Code, e.Message)
}
