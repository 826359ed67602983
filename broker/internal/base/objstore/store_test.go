package objstore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func s3Of(s Store) *s3Store { return s.(encryptedStore).backend.(*s3Store) }

func environment(pairs ...string) func(string) string {
	return func(name string) string {
		if i := slices.Index(pairs, name); i >= 0 {
			return pairs[i+1]
		}
		return ""
	}
}

func keys(t *testing.T, s Store, prefix string) (all []string) {
	t.Helper()
	for o, err := range s.List(t.Context(), prefix) {
		noError(t, err)
		all = append(all, o.Key)
	}
	return all
}

// checkStore tests the contract of Store with an object of the given size.
func checkStore(t *testing.T, s Store, size int) {
	ctx, data := t.Context(), make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(data)
	noError(t, s.Put(ctx, "a/large", bytes.NewReader(data)))
	lent := bytes.Clone(data)
	noError(t, s.Put(ctx, "ab/lent", bytes.NewBuffer(lent)))
	clear(lent)
	if noError(t, s.Get(ctx, "ab/lent", 0, lent)); !bytes.Equal(lent, data) {
		t.Fatal("wrong bytes from a buffer")
	}
	noError(t, s.Put(ctx, "a/b c+é", strings.NewReader("small")))
	noError(t, s.Put(ctx, "ab/other", strings.NewReader("x")))
	wantError(t, s.Put(ctx, "a/failed", io.MultiReader(bytes.NewReader(data), iotest.ErrReader(io.ErrUnexpectedEOF))), "unexpected EOF")
	noError(t, s.AbortUploads(ctx, "a/", func(string) bool { return true }))
	got := make([]byte, size-7)
	noError(t, s.Get(ctx, "a/large", 7, got))
	if all := keys(t, s, "a/"); !bytes.Equal(got, data[7:]) || !slices.Equal(all, []string{"a/b c+é", "a/large"}) {
		t.Fatalf("wrong bytes or listing: %q", all)
	}
	noError(t, errors.Join(s.Delete(ctx, "a/large"), s.Delete(ctx, "a/large")))
	for _, err := range []error{s.Get(ctx, "a/large", 0, got), s.Get(ctx, "a/b c+é", 1, got), s.Get(ctx, "a/b c+é", 9, got)} {
		if !errors.Is(err, ErrMissing) {
			t.Errorf("missing or short object: %v", err)
		}
	}
	if !bytes.HasPrefix(got, []byte("mall")) {
		t.Errorf("a read beyond the end begins with %q", got[:4])
	}
}

func TestDir(t *testing.T) {
	m := vfs.NewMemFS(1)
	s, err := Open(Config{URL: "file:///tier", FS: m})
	noError(t, err)
	wantError(t, s.Get(t.Context(), "x", 0, make([]byte, 1)), "is it mounted")
	checkStore(t, s, 10_000)
	noError(t, (&dirStore{m.Crash(vfs.CrashNone), "/tier"}).Get(t.Context(), "ab/other", 0, make([]byte, 1)))
	m.Fail(vfs.OpWrite, 1, vfs.ErrLostWrite)
	wantError(t, s.Put(t.Context(), "lost", strings.NewReader("data")), "does not read back")
}

func TestMinIO(t *testing.T) {
	endpoint, ring := testenv.MinIO(t), newKeyring(t, keyA)
	open := func(bucket, id, secret string) Store {
		s, err := Open(Config{URL: "s3://" + bucket + "/some prefix", Endpoint: endpoint, Keys: ring,
			Getenv: environment("AWS_ACCESS_KEY_ID", id, "AWS_SECRET_ACCESS_KEY", secret)})
		noError(t, err)
		return s
	}
	bucket, id, secret := testenv.MinIOBucket, testenv.MinIOUser, testenv.MinIOPassword
	checkStore(t, open(bucket, id, secret), 2*partBytes+100)
	checkEncrypted(t, open(bucket, id, secret), ring.Current(), 0, 1, frameData, 3*frameData+1, partBytes)
	p := make([]byte, 1)
	wantError(t, open("absent", id, secret).Get(t.Context(), "x", 0, p), `bucket "absent" does not exist`)
	wantError(t, open(bucket, "mistyped", secret).Get(t.Context(), "x", 0, p), `access key "mistyped" is unknown`)
	wantError(t, open(bucket, id, "mistyped").Get(t.Context(), "x", 0, p), "secret key")
}

// The GET Object example of the S3 API reference. Nothing is sent.
func TestSign(t *testing.T) {
	r := httptest.NewRequest("GET", "https://examplebucket.s3.amazonaws.com/test.txt", nil)
	r.Header.Set("Range", "bytes=0-9")
	sign(r, fmt.Sprintf("%x", sha256.Sum256(nil)), credentials{id: "id", secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}, "us-east-1", time.Date(2013, 5, 24, 0, 0, 0, 0, time.UTC))
	if got := r.Header.Get("Authorization"); !strings.HasSuffix(got, "=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41") {
		t.Fatal(got)
	}
}

func TestAddresses(t *testing.T) {
	f := func(url, endpoint, addressing, want string) {
		t.Helper()
		s, err := Open(Config{URL: url, Endpoint: endpoint, Addressing: addressing, Getenv: environment()})
		if err != nil {
			wantError(t, err, want)
		} else if got := s3Of(s).url(&request{key: "k$"}); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("s3://b/p/", "http://localhost:9/", "", "http://localhost:9/b/p/k%24")
	f("S3://b", "https://localhost", "virtual", "https://b.localhost/k%24")
	f("s3://b", "localhost:9", "", "tier-endpoint must be")
	f("s3://id:secret@b", "http://localhost", "", "without credentials")
	f("file:///dir", "http://localhost", "", "tier-endpoint requires")
	f("file://relative/dir", "", "", "file:///absolute/dir")
}

// scripted returns a store whose server expects the given exchanges, each written
// "request => status body". Those of one request are used in order.
func scripted(t *testing.T, script ...string) Store {
	var mu sync.Mutex
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		got := r.Method + " " + r.RequestURI + " => "
		i := slices.IndexFunc(script, func(s string) bool { return strings.HasPrefix(s, got) })
		if i < 0 || r.Header.Get("X-Amz-Security-Token") != "token" || !strings.Contains(r.Header.Get("Authorization"), ";x-amz-security-token") {
			t.Errorf("unexpected %s%v", got, r.Header)
			return
		}
		var status int
		fmt.Sscan(script[i][len(got):], &status)
		w.WriteHeader(status)
		io.WriteString(w, script[i][len(got)+3:])
		script = slices.Delete(script, i, i+1)
	}))
	t.Cleanup(func() {
		if server.Close(); len(script) > 0 {
			t.Errorf("not requested: %q", script)
		}
	})
	s, err := Open(Config{URL: "s3://b", Endpoint: server.URL, Getenv: environment("AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY", "secret", "AWS_SESSION_TOKEN", "token")})
	noError(t, err)
	s3Of(s).partBytes, s3Of(s).backoff = 4, time.Millisecond
	return s
}

func TestMultipartFailures(t *testing.T) {
	s := scripted(t,
		"POST /b/k?uploads= => 200 <InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>",
		"PUT /b/k?partNumber=1&uploadId=u => 503 <Error><Code>SlowDown</Code></Error>",
		"PUT /b/k?partNumber=1&uploadId=u => 200",
		"PUT /b/k?partNumber=2&uploadId=u => 200",
		"POST /b/k?uploadId=u => 200   ",
		"POST /b/k?uploadId=u => 200 \n <Error><Code>InternalError</Code></Error>",
		"POST /b/k?uploadId=u => 200 <Error><Code>InvalidPart</Code></Error>",
		"DELETE /b/k?uploadId=u => 204")
	wantError(t, s.Put(t.Context(), "k", strings.NewReader("12345678")), "InvalidPart")
}

func TestTokenExpiresDuringUpload(t *testing.T) {
	const begin = "POST /b/k?uploads= => 200 <InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>"
	const expired = " => 400 <Error><Code>ExpiredToken</Code><Message>hunter2</Message><Token-0>hunter2</Token-0></Error>"
	s := scripted(t, begin, "PUT /b/k?partNumber=1&uploadId=u"+expired, "DELETE /b/k?uploadId=u"+expired,
		begin, "PUT /b/k?partNumber=1&uploadId=u => 200", "POST /b/k?uploadId=u => 200 <CompleteMultipartUploadResult/>")
	err := s.Put(t.Context(), "k", strings.NewReader("1234"))
	if wantError(t, err, "has expired"); strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "secret") {
		t.Errorf("the error reveals a credential: %v", err)
	}
	noError(t, s.Put(t.Context(), "k", strings.NewReader("1234")))
}

// Every upload is verified, whatever the store makes of CRC32 checksums.
func TestPartChecksums(t *testing.T) {
	for _, mode := range []string{"supported", "ignored", "refused", "unconfirmed"} {
		agrees := mode == "supported" || mode == "unconfirmed"
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			const crc = "y/Q5Jg==" // 0xcbf43926, the check value of CRC-32
			if r.Method == http.MethodPut && r.Header.Get(checksumHeader) != crc && r.Header.Get("Content-Md5") != "JfnnlDI7RTiF9RgfG2JNCw==" {
				t.Errorf("%s: %s has no checksum, which Object Lock requires", mode, r.URL)
			}
			switch {
			case mode == "refused" && r.Header.Get(algorithmHeader) != "":
				w.WriteHeader(http.StatusNotImplemented)
			case r.URL.Query().Has("uploads"):
				if agrees {
					w.Header().Set(algorithmHeader, r.Header.Get(algorithmHeader))
				}
				io.WriteString(w, "<InitiateMultipartUploadResult/>")
			case r.Method == http.MethodPost && strings.Contains(string(body), crc) == agrees:
				io.WriteString(w, "<CompleteMultipartUploadResult/>")
			case mode == "supported":
				w.Header().Set(checksumHeader, crc)
			case !agrees && r.Header.Get("X-Amz-Content-Sha256") != fmt.Sprintf("%x", sha256.Sum256(body)):
				t.Errorf("%s: a part has no SHA-256", mode)
			}
		}))
		s, err := Open(Config{URL: "s3://b", Endpoint: server.URL, Getenv: environment("AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY", "secret")})
		noError(t, err)
		noError(t, s.Put(t.Context(), "small", strings.NewReader("123456789")))
		s3Of(s).partBytes = 9
		if err := s.Put(t.Context(), "k", strings.NewReader("123456789")); (err != nil) != (mode == "unconfirmed") {
			t.Errorf("%s: %v", mode, err)
		}
		server.Close()
	}
}

func TestPagedListings(t *testing.T) {
	s := scripted(t,
		"GET /b/?list-type=2&prefix=a%2F => 200 <ListBucketResult><Contents><Key>a/1</Key></Contents><IsTruncated>true</IsTruncated><NextContinuationToken>t+ =</NextContinuationToken></ListBucketResult>",
		"GET /b/?continuation-token=t%2B%20%3D&list-type=2&prefix=a%2F => 200 <ListBucketResult><Contents><Key>a/2</Key></Contents></ListBucketResult>",
		"GET /b/?prefix=a%2F&uploads= => 200 <R><Upload><Key>a/1</Key><UploadId>u</UploadId></Upload><IsTruncated>true</IsTruncated><NextKeyMarker>a/1</NextKeyMarker><NextUploadIdMarker>u</NextUploadIdMarker></R>",
		"GET /b/?key-marker=a%2F1&prefix=a%2F&upload-id-marker=u&uploads= => 200 <R><Upload><Key>a/2</Key><UploadId>v</UploadId></Upload></R>",
		"DELETE /b/a/2?uploadId=v => 404 <Error><Code>NoSuchUpload</Code></Error>")
	if got := keys(t, s, "a/"); !slices.Equal(got, []string{"a/1", "a/2"}) {
		t.Error(got)
	}
	noError(t, s.AbortUploads(t.Context(), "a/", func(key string) bool { return key == "a/2" }))
}

func TestRefusals(t *testing.T) {
	f := func(response string, attempts int, want string) {
		t.Helper()
		err := scripted(t, slices.Repeat([]string{"GET /b/k => " + response}, attempts)...).Get(t.Context(), "k", 1, make([]byte, 1))
		if wantError(t, err, want); errors.Is(err, ErrMissing) {
			t.Errorf("%v counts as a lost object", err)
		}
	}
	f("503", maxAttempts, "status 503")
	f("404 <html/>", 1, "status 404")
	f("404 <Error><Code>NoSuchBucket</Code></Error>", 1, `bucket "b" does not exist`)
	f("403 <Error><Code>SignatureDoesNotMatch</Code></Error>", 1, "secret key")
	f("400 <Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>", 1, "set tier-region")
	f("200 whole object", 1, "ignored the range")
}

func TestCredentialsFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "credentials")
	env := environment("AWS_SHARED_CREDENTIALS_FILE", name, "AWS_PROFILE", "tier", "HOME", t.TempDir())
	k := newKeychain(Config{Getenv: env}, "")
	_, err := k.get(t.Context())
	wantError(t, err, "no credentials")
	for text, want := range map[string]credentials{
		"[tier]\naws_access_key_id=a\naws_secret_access_key=b\n[default]\naws_session_token=x":                                   {"a", "b", ""},
		"\ufeff[ tier ] # new\r\nAWS_ACCESS_KEY_ID = \"c\"\r\n aws_secret_access_key: d#1 ; note\r\naws_session_token = e==\r\n": {"c", "d#1", "e=="},
	} {
		noError(t, os.WriteFile(name, []byte(text), 0o600))
		if got, err := k.get(t.Context()); got != want || err != nil {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
