package meta

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// secretsOf returns the fields that are encrypted in the metadata. New ones go last.
func secretsOf(a *wire.MirrorAccess) []*string { return []*string{&a.Password, &a.Key} }

func hasSecrets(a wire.MirrorAccess) bool {
	return slices.ContainsFunc(secretsOf(&a), func(s *string) bool { return *s != "" })
}

// encryptedSecrets takes the place of a record's secrets. The zero value is none.
type encryptedSecrets struct {
	key  objstore.KeyID
	data []byte
}

// A Vault encrypts and decrypts the secrets of records.
type Vault struct{ Keys *objstore.Keyring }

// name binds the secrets to their mirror.
func (Vault) name(r Record) string {
	return r.secrets.key.Name(fmt.Sprintf("mirror %s %v", r.Name, r.ID))
}

// Access returns a record's credentials with their secrets.
func (v Vault) Access(r Record) (wire.MirrorAccess, error) {
	a := r.Access
	if r.secrets.key == 0 {
		return a, nil
	}
	var plain bytes.Buffer
	if err := v.Keys.Decrypt(v.name(r), &plain, bytes.NewReader(r.secrets.data)); err != nil {
		return a, fmt.Errorf("the stored credentials: %w", err)
	}
	in := wire.NewReader(plain.Bytes())
	for _, secret := range secretsOf(&a) {
		if in.Left() > 0 {
			*secret = string(in.Bytes())
		}
	}
	return a, in.Err()
}

// Encrypt prepares a record with plain secrets for the metadata. It changes nothing
// in a cluster without keys.
func (v Vault) Encrypt(r Record) (_ Record, err error) {
	if !hasSecrets(r.Access) {
		return r, nil
	}
	if err := v.Keys.Writable(); err != nil {
		return r, err
	}
	if r.secrets.key = v.Keys.Current(); r.secrets.key == 0 {
		return r, nil
	}
	var plain []byte
	for _, secret := range secretsOf(&r.Access) {
		plain, *secret = wire.AppendBytes(plain, []byte(*secret)), ""
	}
	r.secrets.data, err = v.Keys.Encrypt(v.name(r), plain)
	return r, err
}

// Renewed returns the record with the current key, if its secrets are plain or have an earlier
// one. A promotion goes first, since each version of a record restarts it. Package storekeys
// reports the keys that would make this fail.
func (v Vault) Renewed(r Record) (_ Record, ok bool) {
	key, steady := v.Keys.Current(), r.State <= wire.MirrorFailed || r.State == wire.MirrorPromoted
	if key == 0 || key == r.secrets.key || !steady {
		return r, false
	}
	var err error
	if r.Access, err = v.Access(r); err != nil || !hasSecrets(r.Access) {
		return r, false
	}
	r, err = v.Encrypt(r)
	return r, err == nil
}

// SecretsByKey counts the mirrors whose secrets each key encrypts; key 0 counts plain ones.
func SecretsByKey(image *coord.Image) map[objstore.KeyID]int64 {
	counts := map[objstore.KeyID]int64{}
	for item := range image.Items(MirrorsTable, "") {
		if rec := ReadRecord(item); rec.secrets.key != 0 || hasSecrets(rec.Access) {
			counts[rec.secrets.key]++
		}
	}
	return counts
}
