package objstore

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const fakeURL = "http://127.0.0.1:1"

// A fakeAWS stands in for the transport of a store, which therefore opens no
// socket. It issues the keys key1, key2 and so on, for an hour each.
type fakeAWS struct {
	*testing.T
	store      *s3Store
	dir, token string

	mu            sync.Mutex
	asked, issued int
	down          bool
	revoked, used string // keys
}

// newFakeAWS replaces DIR in env by a directory with the file "token".
func newFakeAWS(t *testing.T, mode string, env ...string) *fakeAWS {
	f := &fakeAWS{T: t, dir: t.TempDir()}
	env = append(env, "HOME", "DIR", "AWS_CONFIG_FILE", "DIR/config", "AWS_ENDPOINT_URL_STS", fakeURL+"/sts", "AWS_EC2_METADATA_SERVICE_ENDPOINT", fakeURL,
		"AWS_CONTAINER_CREDENTIALS_FULL_URI", fakeURL+"/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "DIR/token")
	s, err := Open(Config{URL: "s3://b", Endpoint: fakeURL, Credentials: mode, Getenv: func(name string) string {
		return strings.Replace(environment(env...)(name), "DIR", f.dir, 1)
	}})
	noError(t, err)
	f.store = s3Of(s)
	f.store.client.Transport, f.store.keys.sts.Transport, f.store.keys.local.Transport = f, f, f
	f.store.listings.Transport = f
	f.rotate("first")
	return f
}

func (f *fakeAWS) write(name, text string) {
	noError(f.T, os.WriteFile(filepath.Join(f.dir, name), []byte(strings.ReplaceAll(text, "DIR", f.dir)), 0o600))
}

func (f *fakeAWS) rotate(token string) {
	f.token = token
	f.write("token", token+"\n")
}

func (f *fakeAWS) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(time.Millisecond) // lets requests overlap
	f.mu.Lock()
	defer f.mu.Unlock()
	w := httptest.NewRecorder()
	if r.URL.Path != "/b/k" {
		f.asked++
		f.serveIssuer(w, r)
	} else if f.used = r.Header.Get("X-Amz-Security-Token"); f.used == f.revoked || !strings.Contains(r.Header.Get("Authorization"), "="+f.used+"/") {
		http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
	}
	return w.Result(), nil
}

func (f *fakeAWS) serveIssuer(w http.ResponseWriter, r *http.Request) {
	issue := func(format string) {
		f.issued++
		fmt.Fprintf(w, format, fmt.Sprint("key", f.issued), time.Now().Add(time.Hour).Format(time.RFC3339))
	}
	const roles = "GET /latest/meta-data/iam/security-credentials/"
	session := r.Header.Get("X-aws-ec2-metadata-token") == f.token
	switch request := r.Method + " " + strings.TrimPrefix(r.URL.String(), fakeURL); {
	case f.down:
		http.Error(w, "<ErrorResponse><Error><Code>Down</Code><Message>"+f.token+"</Message></Error></ErrorResponse>", http.StatusServiceUnavailable)
	case request == "POST /sts" && r.FormValue("Action") == "AssumeRoleWithWebIdentity" && r.FormValue("WebIdentityToken") == f.token && r.FormValue("RoleArn") == "arn:role":
		issue(`<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>
			<AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>%[1]s</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	case request == "PUT /latest/api/token" && r.Header.Get("X-aws-ec2-metadata-token-ttl-seconds") != "":
		io.WriteString(w, f.token)
	case request == roles && session:
		io.WriteString(w, "role\n")
	case request == roles+"role" && session, request == "GET /container" && r.Header.Get("Authorization") == f.token:
		issue(`{"AccessKeyId": %q, "SecretAccessKey": "s", "Token": %[1]q, "Expiration": %q}`)
	default:
		f.Errorf("unexpected %s", request)
	}
}

func (f *fakeAWS) request() error { return f.store.Delete(f.Context(), "k") }

func (f *fakeAWS) expectKey(after time.Duration, want string) {
	f.Helper()
	time.Sleep(after)
	if err := f.request(); err != nil || f.used != want {
		f.Fatalf("signed with %q, want %q: %v", f.used, want, err)
	}
}

func TestTemporaryCredentialsAreRefreshed(t *testing.T) {
	check := func(mode, config string, env ...string) {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeAWS(t, mode, env...)
			f.write("config", config)
			var all sync.WaitGroup
			for range 5 {
				all.Go(func() { f.request() })
			}
			all.Wait()
			f.expectKey(54*time.Minute, "key1")
			f.rotate("hunter2")
			f.expectKey(2*time.Minute, "key2")
			f.revoked = "key2"
			f.expectKey(time.Minute, "key3")

			f.down, f.asked = true, 0
			f.expectKey(56*time.Minute, "key3")
			if f.expectKey(time.Second, "key3"); f.asked != 1 {
				t.Errorf("a failing issuer was asked %d times in a second", f.asked)
			}
			time.Sleep(5 * time.Minute)
			err := f.request()
			if wantError(t, err, "status 503"); strings.Contains(fmt.Sprint(err), "hunter2") {
				t.Errorf("the error reveals the token: %v", err)
			}
			f.down = false
			f.expectKey(refreshPause, "key4")
		})
	}
	check("auto", "", "AWS_WEB_IDENTITY_TOKEN_FILE", "DIR/token", "AWS_ROLE_ARN", "arn:role")
	check("auto", "[profile p]\nrole_arn = arn:role\nweb_identity_token_file = DIR/token", "AWS_PROFILE", "p")
	check("container", "")
	check("instance", "")
}

func TestMetadataServicesNeedTheSetting(t *testing.T) {
	check := func(mode, want string, env ...string) {
		f := newFakeAWS(t, mode, env...)
		if wantError(t, f.request(), want); f.asked > 0 {
			t.Errorf("mode %q asked an issuer", mode)
		}
	}
	check("", "set tier-credentials")
	check("auto", "set tier-credentials")
	check("instance", "forbids it", "AWS_EC2_METADATA_DISABLED", "TRUE")
	check("container", "loopback", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "")
	_, err := containerURL("", "http://elsewhere.invalid/") // only parses
	wantError(t, err, "loopback")
}

func TestCredentialProcess(t *testing.T) {
	const output = `{"Version": 1, "AccessKeyId": "one", "SecretAccessKey": "hunter2", "SessionToken": "one"}`
	run := func(command, output string) *fakeAWS {
		f := newFakeAWS(t, "")
		f.write("config", "[default]\ncredential_process = "+command)
		f.write("my #keys", output)
		return f
	}
	const cat = `cat "DIR/my #keys"`
	for _, command := range []string{cat + " # it's a comment", `"cat" DIR/'my #keys'`, `cat DIR/my\ #keys`} {
		f := run(command, output)
		f.expectKey(0, "one")
		f.write("my #keys", strings.ReplaceAll(output, "one", "two"))
		f.expectKey(0, "one") // cached
		f.write("config", "[default]\ncredential_process = "+cat)
		f.expectKey(0, "two")
	}
	fails := func(command, output, want string) {
		t.Helper()
		err := run(command, output).request()
		if wantError(t, err, want); strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("the error reveals a secret: %v", err)
		}
	}
	fails("cat DIR/hunter2", "", "exit status 1")
	fails(`cat "hunter2`, "", "within quotes")
	fails(`"cat hunter2"`, "", "outside the quotes")
	fails(cat, `{"Expiration": "2001-01-01 00:00:00+0530",`+output[1:], "expired at 2001-01-01T00:00:00+05:30")
	fails(cat, `{"Expiration": "2001-01-01T00:00:00",`+output[1:], "with a zone")
	fails(cat, "hunter2", "not a credentials document")
	fails(cat, `{"Version": 2}`, "Version 2")
	fails(cat, `{"Version": 1}`, "lacks AccessKeyId")
	fails(cat, `{"Expiration": "2001-01-01T00:00:00Z",`+output[1:], "expired at 2001")
	fails(cat+"\nrole_arn = arn:role", output, "without a web_identity_token_file")
}
