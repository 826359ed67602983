package meta

import (
	"os"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// The sample is a mirror's item of the metadata. It must never change.
func TestFrozenSecrets(t *testing.T) {
	read := func(name string) []byte {
		b, err := os.ReadFile("../../../../../testdata/encrypted/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	keys := new(objstore.Keyring)
	if err := keys.Load(read("keys")); err != nil {
		t.Fatal(err)
	}
	want := wire.MirrorAccess{User: "dr", Password: "sample password", Key: "sample key"}
	rec := ReadRecord(coord.Item{Value: read("mirror")})
	if got, err := (Vault{keys}).Access(rec); err != nil || got != want || hasSecrets(rec.Access) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	rec.Name = "other"
	if _, err := (Vault{keys}).Access(rec); err == nil {
		t.Error("another mirror can use the secrets")
	}
}
