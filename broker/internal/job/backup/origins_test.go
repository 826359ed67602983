package backup

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestOriginsOfFormat1MoveToTheirTable(t *testing.T) {
	store, err := objstore.Open(objstore.Config{URL: "file:///b", FS: vfs.NewMemFS(1)})
	if err != nil {
		t.Fatal(err)
	}
	r := repo.Repo{Store: store, Context: t.Context()}
	m := &repo.Manifest{
		ID: repo.NewID("0123456789ab", 1, 1e12), Brokers: []wire.NodeID{1},
		Items: []repo.Item{{Table: ownership.Table, Key: "old/t"}, {Table: ownership.Table, Key: "_dlq.g/t"}},
	}
	if err := r.PutManifest(m, 1); err != nil {
		t.Fatal(err)
	}
	j := &job{Plan: 1}
	j.ID, j.Action = m.ID, backupapi.Restore
	p, err := loadPlan(r, j)
	if err != nil {
		t.Fatal(err)
	}
	if p.Version2 || p.Items[0].Table != ownership.OriginTable || p.Items[1].Table != ownership.Table {
		t.Errorf("got %+v, want format 1, an origin and an item of the handlers", p.Manifest)
	}
}
