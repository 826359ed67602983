package objstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	keyA = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	keyB = "//79/Pv6+fj39vX08/Lx8O/u7ezr6uno5+bl5OPi4eA="
)

func newKeyring(t testing.TB, keys ...string) *Keyring {
	r := new(Keyring)
	if err := r.Load([]byte(strings.Join(keys, "\n"))); err != nil {
		t.Fatal(err)
	}
	return r
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func encryptedDir(t testing.TB, keys *Keyring) encryptedStore {
	return encryptedStore{&dirStore{vfs.NewMemFS(1), "/tier"}, keys}
}

// checkEncrypted reads the ranges around the frames' bounds, in objects of the given sizes.
func checkEncrypted(t *testing.T, s Store, key KeyID, sizes ...int) {
	for _, size := range sizes {
		data, dir := randomBytes(size), fmt.Sprintf("sizes/%d/", size)
		for n, source := range []io.Reader{bytes.NewBuffer(data), iotest.HalfReader(bytes.NewReader(data))} {
			noError(t, s.Put(t.Context(), key.Name(fmt.Sprint(dir, n)), source))
		}
		for o, err := range s.List(t.Context(), dir) {
			if err != nil || o.Size != int64(size) {
				t.Fatalf("listed %v, %v; want %d bytes", o, err, size)
			}
		}
		bounds := []int{0, 1, frameData - 1, frameData, frameData + 1, 2 * frameData, max(size-1, 0), size, size + 1}
		for i, from := range bounds {
			for _, to := range bounds {
				if from >= to || from > size {
					continue
				}
				got := make([]byte, to-from)
				err := s.Get(t.Context(), key.Name(fmt.Sprint(dir, i%2)), int64(from), got)
				if to > size && !errors.Is(err, ErrMissing) || to <= size && err != nil || !bytes.HasPrefix(got, data[from:min(to, size)]) {
					t.Fatalf("bytes %d to %d of %d: %v, or wrong ones", from, to, size, err)
				}
			}
		}
	}
}

func TestEncryptedRanges(t *testing.T) {
	keys := newKeyring(t, keyA)
	checkEncrypted(t, encryptedDir(t, keys), keys.Current(), 0, 1, frameData-1, frameData, frameData+1, 2*frameData, 200_000)
}

func TestAlteredObjects(t *testing.T) {
	keys, data := newKeyring(t, keyA), randomBytes(3*frameData+100)
	name := keys.Current().Name("a/object")
	encrypt := func(name string) []byte {
		stored, err := keys.Encrypt(name, data)
		noError(t, err)
		return stored
	}
	good, again := encrypt(name), encrypt(name)
	if bytes.Contains(good, data[:16]) || bytes.Equal(good[saltBytes:100], again[saltBytes:100]) {
		t.Fatal("the data shows, or two writes used the same key")
	}
	frames := slices.Collect(slices.Chunk(good, frameBytes))
	flipped := func(at int) []byte {
		b := bytes.Clone(good)
		b[at] ^= 1
		return b
	}
	for _, c := range []struct {
		name   string
		stored []byte
		intact string // by frame
	}{
		{"a bit of the first salt", flipped(0), "-+++"},
		{"a bit of a later salt", flipped(frameBytes), "+-++"},
		{"a bit of data", flipped(2*frameBytes + 50), "++-+"},
		{"a bit of the last tag", flipped(len(good) - 1), "+++-"},
		{"cut between frames", good[:2*frameBytes], "++--"},
		{"cut within a frame", good[:frameBytes+500], "+---"},
		{"extended", append(bytes.Clone(good), 0), "+++-"},
		{"reordered", slices.Concat(frames[0], frames[2], frames[1], frames[3]), "+--+"},
		{"a frame left out", slices.Concat(frames[0], frames[1], frames[3]), "++--"},
		{"a frame of another write", slices.Concat(frames[0], again[frameBytes:2*frameBytes], frames[2], frames[3]), "+-++"},
		{"another object", encrypt(keys.Current().Name("a/other")), "----"},
		{"plain", data, "----"},
		{"empty", nil, "----"},
	} {
		s, got, want := encryptedDir(t, keys), bytes.Repeat([]byte{1}, len(data)), bytes.Clone(data)
		noError(t, s.backend.Put(t.Context(), name, bytes.NewReader(c.stored)))
		for i, part := range slices.Collect(slices.Chunk(want, frameData)) {
			if c.intact[i] == '-' {
				clear(part)
			}
		}
		err := s.Get(t.Context(), name, 0, got)
		if !errors.Is(err, ErrAltered) || errors.Is(err, ErrMissing) || !bytes.Equal(got, want) {
			t.Errorf("%s: got %v, want ErrAltered and the frames %s", c.name, err, c.intact)
		}
		if err := keys.Decrypt(name, io.Discard, bytes.NewReader(c.stored)); !errors.Is(err, ErrAltered) {
			t.Errorf("%s: Decrypt returned %v", c.name, err)
		}
	}
}

func TestMissingKeyIsNoDamage(t *testing.T) {
	keys, ctx, p := newKeyring(t, keyA), t.Context(), make([]byte, 1)
	s, old := encryptedDir(t, keys), keys.Current().Name("old")
	noError(t, errors.Join(s.Put(ctx, old, strings.NewReader("x")), s.Put(ctx, "plain", strings.NewReader("x"))))
	noError(t, keys.Load([]byte(keyB+"\n"+keyA)))
	noError(t, errors.Join(s.Get(ctx, old, 0, p), s.Get(ctx, "plain", 0, p)))

	noError(t, keys.Load([]byte(keyB)))
	keys.RefusePlain = true
	for _, err := range []error{
		s.Get(ctx, old, 0, p), s.Put(ctx, old, strings.NewReader("x")), s.Get(ctx, "plain", 0, p),
		encryptedStore{s.backend, nil}.Get(ctx, old, 0, p),
	} {
		if !errors.Is(err, wire.CodeStoreKey) || errors.Is(err, ErrMissing) || errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("got %v, want STORE_KEY", err)
		}
	}
}

func TestBrokenDownloadIsNoAlteration(t *testing.T) {
	keys, data := newKeyring(t, keyA), randomBytes(2*frameData+9)
	name := keys.Current().Name("x")
	stored, err := keys.Encrypt(name, data)
	noError(t, err)
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) > 1 {
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(stored))
			return
		}
		w.Header().Set("Content-Range", fmt.Sprintf("bytes 0-%d/%d", len(stored)-1, len(stored)))
		w.WriteHeader(http.StatusPartialContent)
		w.Write(stored[:frameBytes+100])
	}))
	defer server.Close()
	s, err := Open(Config{URL: "s3://b", Endpoint: server.URL, Keys: keys, Getenv: environment("AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY", "secret")})
	noError(t, err)
	s3Of(s).backoff = time.Millisecond
	got := make([]byte, len(data))
	if err := s.Get(t.Context(), name, 0, got); err != nil || !bytes.Equal(got, data) || requests.Load() != 2 {
		t.Fatalf("got %v after %d requests, want the data after 2", err, requests.Load())
	}
}

func TestFenceHoldsAcrossKeys(t *testing.T) {
	keys := newKeyring(t, keyA, keyB)
	s, ids := encryptedDir(t, keys), keys.IDs()
	fence := func(key KeyID, generation int64) Fence {
		return Fence{Store: s, Key: key, Prefix: "f/", Generation: generation}
	}
	for _, key := range []KeyID{ids[0], ids[1], 0} {
		noError(t, fence(key, 2).Claim(t.Context()))
	}
	s.keys = nil
	if err := fence(0, 1).Check(t.Context()); !errors.Is(err, ErrFenced) {
		t.Errorf("an earlier owner without keys got %v", err)
	}
}

func TestKeyFile(t *testing.T) {
	want := newKeyring(t, keyA, keyB).IDs()
	for _, text := range []string{
		"\uFEFF" + keyA + "\r\n" + keyB + "\r\n",
		keyA + " # new\r" + keyB,
		"# keys\n\n  " + keyA + "  # since May\n" + strings.TrimSuffix(keyB, "=") + "\n" + keyA,
	} {
		if got := newKeyring(t, text).IDs(); !slices.Equal(got, want) {
			t.Errorf("%q has the keys %v, want %v", text, got, want)
		}
	}
	for text, message := range map[string]string{
		"":                       "no key",
		"# " + keyA:              "no key",
		keyA + "\n" + keyB[4:]:   "line 2 is not a key",
		keyA + " " + keyB:        "line 1 is not a key",
		strings.Repeat("ab", 32): "line 1 is not a key",
		"\n\n" + keyA + "\x00\n": "line 3 is not a key",
	} {
		r := newKeyring(t, keyA, keyB)
		err := r.Load([]byte(text))
		if wantError(t, err, message); !slices.Equal(r.IDs(), want) || strings.Contains(fmt.Sprint(err), keyB[4:20]) {
			t.Errorf("%q replaced the keys, or shows in %v", text, err)
		}
	}
}

// The sample has two frames. It must never change.
func TestFrozenObject(t *testing.T) {
	const dir = "../../../../testdata/encrypted"
	text, err := os.ReadFile(dir + "/keys")
	noError(t, err)
	keys := newKeyring(t, string(text))
	s := encryptedStore{&dirStore{vfs.OS(), dir}, keys}
	name, want := keys.Current().Name("objects/sample"), bytes.Repeat([]byte("0123456789"), 1700)
	got := make([]byte, len(want))
	if err := s.Get(t.Context(), name, 0, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%s: %v, or wrong bytes", name, err)
	}
}

func FuzzKeyFile(f *testing.F) {
	f.Add([]byte(keyA + "\r\n# old\n" + keyB))
	f.Fuzz(func(t *testing.T, text []byte) {
		r := new(Keyring)
		if err := r.Load(text); (err == nil) != (r.Current() != 0) {
			t.Fatalf("got %v, and the key %v", err, r.Current())
		}
	})
}

func FuzzName(f *testing.F) {
	f.Add("a/b.log.enc-00000000000000ff")
	f.Fuzz(func(t *testing.T, name string) {
		if plain, id := SplitName(name); id.Name(plain) != name {
			t.Fatalf("%q splits into %q and %v", name, plain, id)
		}
	})
}

// FuzzFrames splices bytes into an object. A read returns its data or an error, and no other bytes but zeros.
func FuzzFrames(f *testing.F) {
	keys, data := newKeyring(f, keyA), randomBytes(2*frameData+10)
	name := keys.Current().Name("x")
	good, _ := keys.Encrypt(name, data)
	f.Add(uint16(0), uint16(0), []byte(nil), uint16(5), uint16(20_000))
	f.Add(uint16(frameBytes), uint16(frameBytes), []byte("x"), uint16(0), uint16(40_000))
	f.Fuzz(func(t *testing.T, at, cut uint16, insert []byte, off, n uint16) {
		from := min(int(at), len(good))
		stored := slices.Concat(good[:from], insert, good[min(from+int(cut), len(good)):])
		s, got := encryptedDir(t, keys), make([]byte, int(n)+1)
		noError(t, s.backend.Put(t.Context(), name, bytes.NewReader(stored)))
		err := s.Get(t.Context(), name, int64(off), got)
		for i, b := range got {
			authentic := int(off)+i < len(data) && b == data[int(off)+i]
			if !authentic && (err == nil || b != 0) {
				t.Fatalf("byte %d is %d, with the error %v", int(off)+i, b, err)
			}
		}
	})
}
