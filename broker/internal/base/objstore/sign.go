package objstore

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// sign adds AWS Signature Version 4 to r, over its host and all its headers. The
// URL must be in canonical encoding. The service refuses a body that does not
// match bodyHash, a SHA-256 in hex, unless that is "UNSIGNED-PAYLOAD".
func sign(r *http.Request, bodyHash string, c credentials, region string, now time.Time) {
	stamp := now.UTC().Format("20060102T150405Z")
	r.Header.Set("X-Amz-Date", stamp)
	r.Header.Set("X-Amz-Content-Sha256", bodyHash)
	if c.token != "" {
		r.Header.Set("X-Amz-Security-Token", c.token)
	}
	headers := map[string]string{"host": r.URL.Host}
	for name := range r.Header {
		headers[strings.ToLower(name)] = r.Header.Get(name)
	}
	names := slices.Sorted(maps.Keys(headers))
	signed := strings.Join(names, ";")

	canonical := sha256.New()
	fmt.Fprintf(canonical, "%s\n%s\n%s\n", r.Method, r.URL.EscapedPath(), r.URL.RawQuery)
	for _, name := range names {
		fmt.Fprintf(canonical, "%s:%s\n", name, headers[name])
	}
	fmt.Fprintf(canonical, "\n%s\n%s", signed, bodyHash)

	parts := []string{stamp[:8], region, "s3", "aws4_request"}
	scope := strings.Join(parts, "/")
	sum := []byte("AWS4" + c.secret)
	for _, part := range append(parts, fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", stamp, scope, canonical.Sum(nil))) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	r.Header.Set("Authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s,SignedHeaders=%s,Signature=%x", c.id, scope, signed, sum))
}

// Signatures require every byte but A-Z a-z 0-9 - . _ ~ to be percent-encoded.

func canonicalQuery(q url.Values) string { return strings.ReplaceAll(q.Encode(), "+", "%20") }

func canonicalPath(p string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(p))
}
