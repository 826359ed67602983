package objstore

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

const (
	keyBytes = 32
	// MaxKeys is how many keys a key file may hold.
	MaxKeys = 256
)

// A KeyID names a key and reveals nothing about it. The zero value stands for no encryption.
type KeyID uint64

// String returns 16 hexadecimal digits, or "" for the zero value.
func (id KeyID) String() string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", uint64(id))
}

const keyMarker = ".enc-"

// Name returns the name under which an object is encrypted with this key.
func (id KeyID) Name(plain string) string {
	if id == 0 {
		return plain
	}
	return plain + keyMarker + id.String()
}

// SplitName is the inverse of KeyID.Name.
func SplitName(name string) (plain string, _ KeyID) {
	const digits = 16
	at := len(name) - len(keyMarker) - digits
	if at < 0 || !strings.HasPrefix(name[at:], keyMarker) {
		return name, 0
	}
	text := name[at+len(keyMarker):]
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || id == 0 || strings.ToLower(text) != text {
		return name, 0
	}
	return name[:at], KeyID(id)
}

// KeyOf returns the key that the object of a name is encrypted with.
func KeyOf(name string) KeyID {
	_, id := SplitName(name)
	return id
}

// A masterKey is a line of the key file.
type masterKey struct {
	id     KeyID
	secret *[keyBytes]byte // a pointer, so that printing the struct shows only an address
}

func (k masterKey) derive(salt []byte, purpose string) []byte {
	derived, err := hkdf.Key(sha256.New, k.secret[:], salt, purpose, keyBytes)
	if err != nil {
		panic(fmt.Sprintf("BUG: derive a key: %v", err))
	}
	return derived
}

// parseKeys reads a key file. Its errors never quote the text.
func parseKeys(text []byte) (keys []masterKey, _ error) {
	lines, err := textfile.Lines(text)
	if err != nil {
		return nil, err
	}
	for i, line := range lines {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		secret, err := base64.RawStdEncoding.DecodeString(strings.TrimSuffix(line, "="))
		if err != nil || len(secret) != keyBytes {
			return nil, fmt.Errorf("line %d is not a key of %d bytes in base64; `openssl rand -base64 32` makes one", i+1, keyBytes)
		}
		k := masterKey{secret: (*[keyBytes]byte)(secret)}
		k.id = max(KeyID(binary.BigEndian.Uint64(k.derive(nil, "teralog key id"))), 1)
		if slices.ContainsFunc(keys, func(other masterKey) bool { return other.id == k.id }) {
			continue
		}
		if keys = append(keys, k); len(keys) > MaxKeys {
			return nil, fmt.Errorf("it holds more than %d keys", MaxKeys)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("it holds no key; `openssl rand -base64 32` makes one")
	}
	return keys, nil
}

// A Keyring holds the keys of a broker's store-key-file. It is safe for concurrent use.
// A nil or zero Keyring has no keys.
type Keyring struct {
	// RefusePlain makes the reads of objects that are not encrypted fail.
	RefusePlain bool
	// CheckWrite, if set before the first write, returns why nothing may be written now.
	CheckWrite func() error

	keys atomic.Pointer[[]masterKey]
}

// Load replaces the keys by those of a key file. After an error the old ones stay.
func (r *Keyring) Load(text []byte) error {
	keys, err := parseKeys(text)
	if err == nil {
		r.keys.Store(&keys)
	}
	return err
}

func (r *Keyring) all() []masterKey {
	if r == nil || r.keys.Load() == nil {
		return nil
	}
	return *r.keys.Load()
}

// IDs returns the keys in the order of the file.
func (r *Keyring) IDs() (ids []KeyID) {
	for _, k := range r.all() {
		ids = append(ids, k.id)
	}
	return ids
}

// Current returns the key for new objects, or 0.
func (r *Keyring) Current() KeyID {
	if keys := r.all(); len(keys) > 0 {
		return keys[0].id
	}
	return 0
}

// Check returns why the object of a name cannot be read with these keys, or nil.
func (r *Keyring) Check(name string) error {
	if id := KeyOf(name); id != 0 {
		_, err := r.find(name)
		return err
	}
	if r != nil && r.RefusePlain {
		return wire.Errorf(wire.CodeStoreKey, "%s is not encrypted, and store-refuse-plain is set", name)
	}
	return nil
}

// find returns the key of an encrypted object.
func (r *Keyring) find(name string) (masterKey, error) {
	plain, id := SplitName(name)
	for _, k := range r.all() {
		if k.id == id {
			return k, nil
		}
	}
	return masterKey{}, wire.Errorf(wire.CodeStoreKey, "this broker's store-key-file lacks the key %v of %s", id, plain)
}

// Writable returns why nothing may be written now, or nil.
func (r *Keyring) Writable() error {
	if r == nil || r.CheckWrite == nil {
		return nil
	}
	return r.CheckWrite()
}
