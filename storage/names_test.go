package storage

import (
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// TestOpenIgnoresRaftFiles guards the names that the metadata log keeps beside
// its segments.
func TestOpenIgnoresRaftFiles(t *testing.T) {
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fs, id := vfs.NewMemFS(1), wire.PartitionID{Topic: wire.MetadataTopic}
	o := DirOptions{Format: true, Level: MaxLevel, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }}
	d, err := OpenDir(fs, "data", o)
	ok(err)
	_, err = d.Create("metadata", id, Options{}, mem.Now{})
	ok(err)
	names := []string{"vote", "damaged", "restart", "00000000000000000009.snapshot"}
	for _, name := range names {
		ok(ReplaceFile(fs, "data/metadata/"+name, []byte("not a file of this package")))
	}
	d, err = OpenDir(fs.Clone(), "data", o)
	ok(err)
	_, err = d.Open("metadata", id, Options{}, mem.Now{})
	ok(err)
	for _, name := range names {
		_, err := d.FS().Stat("data/metadata/" + name)
		ok(err)
	}
}
