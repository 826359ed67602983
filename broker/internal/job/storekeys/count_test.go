package storekeys

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/storage/vfs"
)

// Heads are never deleted, so counting them would keep operators from setting store-refuse-plain.
func TestAuditHeadsDoNotCountAsPlain(t *testing.T) {
	store, err := objstore.Open(objstore.Config{URL: "file:///store", FS: vfs.NewMemFS(1)})
	for _, key := range []string{audit.HeadsPrefix + "cluster/000000/head", "data/source/0/old.log"} {
		if err == nil {
			err = store.Put(t.Context(), key, strings.NewReader("x"))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	if counts, err := count(t.Context(), store, nil); err != nil || counts[0] != 1 {
		t.Errorf("got %v, %v; want one plain object", counts, err)
	}
}
