package wire

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"hash"
	"io"
)

// A Mechanism is the name of a SASL mechanism.
type Mechanism string

// The mechanisms. SCRAM follows RFC 5802, without channel binding. As in Kafka,
// passwords are used as UTF-8 without SASLprep.
const (
	SCRAMSHA256 Mechanism = "SCRAM-SHA-256"
	SCRAMSHA512 Mechanism = "SCRAM-SHA-512"
	SASLPlain   Mechanism = "PLAIN"
	OAuthBearer Mechanism = "OAUTHBEARER" // RFC 7628
)

// Bounds on SCRAM's iteration count. The upper one limits the work of a PLAIN login.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

// hash returns nil unless m is a SCRAM mechanism.
func (m Mechanism) hash() func() hash.Hash {
	switch m {
	case SCRAMSHA256:
		return sha256.New
	case SCRAMSHA512:
		return sha512.New
	}
	return nil
}

func (m Mechanism) mac(key []byte, text string) []byte {
	h := hmac.New(m.hash(), key)
	io.WriteString(h, text)
	return h.Sum(nil)
}

func (m Mechanism) sum(b []byte) []byte {
	h := m.hash()()
	h.Write(b)
	return h.Sum(nil)
}

// A Verifier is what a broker stores of a password, for one SCRAM mechanism.
//
//wire:clone Salt StoredKey ServerKey
type Verifier struct {
	Mechanism  Mechanism
	Iterations uint32
	Salt       []byte
	StoredKey  []byte
	ServerKey  []byte
}

// SaltBytes is the length of the salts that NewVerifiers draws, and the minimum.
const SaltBytes = 16

// NewVerifiers derives a verifier for each SCRAM mechanism, with fresh salts.
func NewVerifiers(password string) ([]Verifier, error) {
	if err := checkPassword(password); err != nil {
		return nil, err
	}
	all := []Verifier{{Mechanism: SCRAMSHA256}, {Mechanism: SCRAMSHA512}}
	for i := range all {
		v := &all[i]
		v.Iterations, v.Salt = MinIterations, make([]byte, SaltBytes)
		rand.Read(v.Salt)
		if _, err := v.derive(password); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// derive sets the keys of v and returns the client key.
func (v *Verifier) derive(password string) ([]byte, error) {
	m := v.Mechanism
	salted, err := pbkdf2.Key(m.hash(), password, v.Salt, int(v.Iterations), m.hash()().Size())
	if err != nil {
		return nil, err
	}
	clientKey := m.mac(salted, "Client Key")
	v.StoredKey, v.ServerKey = m.sum(clientKey), m.mac(salted, "Server Key")
	return clientKey, nil
}

// Valid reports whether v is well formed and within the bounds.
func (v Verifier) Valid() bool {
	h := v.Mechanism.hash()
	return h != nil && MinIterations <= v.Iterations && v.Iterations <= MaxIterations &&
		SaltBytes <= len(v.Salt) && len(v.Salt) <= 64 && len(v.StoredKey) == h().Size() && len(v.ServerKey) == h().Size()
}

// MatchesPassword checks a password, which takes milliseconds. v must be Valid.
func (v Verifier) MatchesPassword(password string) bool {
	stored := v.StoredKey
	_, err := v.derive(password)
	return err == nil && hmac.Equal(stored, v.StoredKey)
}

// CheckProof checks a client's proof for SCRAM's AuthMessage, and returns the
// server's signature if it holds. v must be Valid.
func (v Verifier) CheckProof(authMessage string, proof []byte) (signature []byte, ok bool) {
	m := v.Mechanism
	clientKey := m.mac(v.StoredKey, authMessage)
	subtle.XORBytes(clientKey, clientKey, proof)
	if !hmac.Equal(m.sum(clientKey), v.StoredKey) || len(proof) != len(clientKey) {
		return nil, false
	}
	return m.mac(v.ServerKey, authMessage), true
}
