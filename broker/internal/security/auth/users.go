package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"io"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// UserTable is the metadata table of users, keyed by name.
	UserTable = "users"
	// SecretTable holds SecretKey, from which decoys for unknown users are derived.
	SecretTable = "secrets"
	SecretKey   = "login"
	// Admin is always a superuser.
	Admin = "admin"
)

// A User is an entry of UserTable.
type User struct {
	Tenant    string
	Superuser bool
	Verifiers []wire.Verifier
	Roles     []string `json:",omitempty"` // sorted, without wire.RolePrefix
	Version   int64    `json:"-"`          // of the entry; 0: there is none
}

// Encode returns the value of u in UserTable.
func (u User) Encode() []byte {
	value, _ := json.Marshal(u) // the type always marshals
	return value
}

// Lookup returns a principal's user. One that is missing or unreadable has no password.
func Lookup(image *coord.Image, name string) (u User) {
	item, _ := image.Get(UserTable, name)
	if json.Unmarshal(item.Value, &u) != nil {
		u = User{}
	}
	u.Version, u.Superuser = item.Version, u.Superuser || name == Admin
	return u
}

func (u User) samePassword(other User) bool {
	return slices.EqualFunc(u.Verifiers, other.Verifiers, func(a, b wire.Verifier) bool { return hmac.Equal(a.StoredKey, b.StoredKey) })
}

// verifier returns the user's verifier, or a decoy that no password matches. A
// decoy's salt is the same on every broker and at every attempt.
func (u User) verifier(image *coord.Image, name string, m wire.Mechanism) wire.Verifier {
	secret, _ := image.Get(SecretTable, SecretKey)
	h := hmac.New(sha512.New, secret.Value)
	io.WriteString(h, string(m)+" "+name)
	key := h.Sum(nil)
	if m == wire.SCRAMSHA256 {
		key = key[:sha256.Size]
	}
	for _, v := range u.Verifiers {
		if v.Mechanism == m {
			return v
		}
	}
	return wire.Verifier{Mechanism: m, Iterations: wire.MinIterations, Salt: key[:wire.SaltBytes], StoredKey: key, ServerKey: key}
}

// SaltedVerifier returns the verifier for a SaltedPassword of RFC 5802, and whether it is valid.
func SaltedVerifier(m wire.Mechanism, iterations uint32, salt, salted []byte) (wire.Verifier, bool) {
	newHash := sha512.New
	if m == wire.SCRAMSHA256 {
		newHash = sha256.New
	}
	key := func(name string) []byte {
		h := hmac.New(newHash, salted)
		io.WriteString(h, name)
		return h.Sum(nil)
	}
	stored := newHash()
	stored.Write(key("Client Key"))
	v := wire.Verifier{Mechanism: m, Iterations: iterations, Salt: slices.Clone(salt), StoredKey: stored.Sum(nil), ServerKey: key("Server Key")}
	return v, v.Valid() && len(salted) == stored.Size()
}
