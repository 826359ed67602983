package objstore

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestDeleteVersions(t *testing.T) {
	f := func(versioned bool, want error, script ...string) {
		t.Helper()
		s := scripted(t, script...)
		s3Of(s).versioned.Store(versioned)
		if err := s.DeleteVersions(t.Context(), "p", func(key string) bool { return key != "used" }); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	entry := func(kind, key string, id int, latest bool) string {
		return fmt.Sprintf("<%s><Key>%s</Key><VersionId>%d</VersionId><IsLatest>%t</IsLatest></%[1]s>", kind, key, id, latest)
	}
	page := func(parts ...string) string {
		return "200 <ListVersionsResult>" + strings.Join(parts, "") + "</ListVersionsResult>"
	}
	const list, denied = "GET /b/?prefix=p&versions= => ", "403 <Error><Code>AccessDenied</Code></Error>"
	deleted := entry("DeleteMarker", "a", 2, true) + entry("Version", "a", 1, false)

	f(true, nil,
		list+page(deleted, entry("Version", "current", 3, true), "<IsTruncated>true</IsTruncated><NextKeyMarker>current</NextKeyMarker><NextVersionIdMarker>3</NextVersionIdMarker>"),
		"DELETE /b/a?versionId=1 => 204", "DELETE /b/a?versionId=2 => 204",
		"GET /b/?key-marker=current&prefix=p&version-id-marker=3&versions= => "+page(entry("DeleteMarker", "used", 5, true), entry("Version", "used", 4, false)))
	f(true, ErrRetained, list+page(deleted), "DELETE /b/a?versionId=1 => "+denied) // the marker stays
	f(true, ErrRetained, list+denied)
	f(false, nil, list+denied)

	s := scripted(t, "DELETE /b/a => 204") // which shows that there is nothing to list
	noError(t, errors.Join(s.Delete(t.Context(), "a"), s.DeleteVersions(t.Context(), "p", nil)))
}

func TestMinIOVersionsAndLocks(t *testing.T) {
	store, err := Open(Config{URL: "s3://locked/x", Endpoint: testenv.MinIO(t),
		Getenv: environment("AWS_ACCESS_KEY_ID", testenv.MinIOUser, "AWS_SECRET_ACCESS_KEY", testenv.MinIOPassword)})
	noError(t, err)
	s, ctx, all := s3Of(store), t.Context(), func(string) bool { return true }
	noError(t, s.do(ctx, &request{method: http.MethodPut, header: http.Header{"X-Amz-Bucket-Object-Lock-Enabled": {"true"}}}))
	noError(t, s.do(ctx, &request{method: http.MethodPut, key: "held/a", body: []byte("a"), header: http.Header{"X-Amz-Object-Lock-Legal-Hold": {"ON"}}}))
	noError(t, errors.Join(s.Put(ctx, "free/a", strings.NewReader("a")), s.Put(ctx, "free/b", strings.NewReader("b")), s.Delete(ctx, "free/a"), s.Delete(ctx, "held/a")))

	noError(t, s.DeleteVersions(ctx, "free/", all))
	if err := s.DeleteVersions(ctx, "held/", all); !errors.Is(err, ErrRetained) {
		t.Errorf("under a legal hold: %v", err)
	}
	var left struct{ Version, DeleteMarker []struct{ Key string } }
	noError(t, s.do(ctx, &request{method: http.MethodGet, query: url.Values{"versions": {""}}, result: &left}))
	if got := fmt.Sprint(left); got != "{[{x/free/b} {x/held/a}] [{x/held/a}]}" {
		t.Errorf("versions and markers: %s", got)
	}
}
