package mirror

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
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

// secretsName binds the secrets to their mirror.
func (r record) secretsName() string {
	return r.secrets.key.Name(fmt.Sprintf("mirror %s %v", r.Name, r.id))
}

// access returns the credentials with their secrets.
func (r record) access(keys *objstore.Keyring) (wire.MirrorAccess, error) {
	a := r.Access
	if r.secrets.key == 0 {
		return a, nil
	}
	var plain bytes.Buffer
	if err := keys.Decrypt(r.secretsName(), &plain, bytes.NewReader(r.secrets.data)); err != nil {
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

// encryptSecrets prepares a record with plain secrets for the metadata. It changes nothing
// in a cluster without keys.
func (r *record) encryptSecrets(keys *objstore.Keyring) (err error) {
	if !hasSecrets(r.Access) {
		return nil
	}
	if err := keys.Writable(); err != nil {
		return err
	}
	if r.secrets.key = keys.Current(); r.secrets.key == 0 {
		return nil
	}
	var plain []byte
	for _, secret := range secretsOf(&r.Access) {
		plain, *secret = wire.AppendBytes(plain, []byte(*secret)), ""
	}
	r.secrets.data, err = keys.Encrypt(r.secretsName(), plain)
	return err
}

// needsNewKey reports whether the secrets are plain or have an earlier key, and can get the current
// one. A promotion goes first, since each version of a record restarts it.
func (r *round) needsNewKey() bool {
	key, stored := r.Keys.Current(), r.secrets.key != 0 || hasSecrets(r.Access)
	steady := r.state <= wire.MirrorFailed || r.state == wire.MirrorPromoted
	readable := r.secrets.key == 0 || r.Keys.Check(r.secretsName()) == nil
	return key != 0 && stored && r.secrets.key != key && steady && readable && r.Keys.Writable() == nil
}

// renewSecrets stores the record with the current key, which ends the round.
func (r *round) renewSecrets(co *task.Coro) (err error) {
	next := r.record
	if next.Access, err = next.access(r.Keys); err != nil {
		return err
	}
	if err := next.encryptSecrets(r.Keys); err != nil {
		return err
	}
	return r.store(co, next, next.state)
}

// SecretsByKey counts the mirrors whose secrets each key encrypts; key 0 counts plain ones.
func SecretsByKey(image *coord.Image) map[objstore.KeyID]int64 {
	counts := map[objstore.KeyID]int64{}
	for item := range image.Items(mirrorsTable, "") {
		if rec := readRecord(item); rec.secrets.key != 0 || hasSecrets(rec.Access) {
			counts[rec.secrets.key]++
		}
	}
	return counts
}
