package integration

import (
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A foldingFS ignores the case of names, like the default file system of macOS.
type foldingFS struct{ vfs.FS }

func ignoreCase(_ *broker.Config, env *broker.Env) { env.FS = foldingFS{env.FS} }

func (f foldingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	return f.FS.Open(strings.ToLower(name), mode)
}

func (f foldingFS) Rename(old, new string) error {
	return f.FS.Rename(strings.ToLower(old), strings.ToLower(new))
}

func (f foldingFS) ReadDir(name string) ([]vfs.Entry, error) {
	return f.FS.ReadDir(strings.ToLower(name))
}

func (f foldingFS) Mkdir(name string) error             { return f.FS.Mkdir(strings.ToLower(name)) }
func (f foldingFS) Remove(name string) error            { return f.FS.Remove(strings.ToLower(name)) }
func (f foldingFS) RemoveAll(name string) error         { return f.FS.RemoveAll(strings.ToLower(name)) }
func (f foldingFS) SyncDir(name string) error           { return f.FS.SyncDir(strings.ToLower(name)) }
func (f foldingFS) Stat(name string) (vfs.Entry, error) { return f.FS.Stat(strings.ToLower(name)) }
func (f foldingFS) Lock(name string) (io.Closer, error) { return f.FS.Lock(strings.ToLower(name)) }

func TestTopicsThatWouldShareAFolderAreRefused(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		refused := func(err error) {
			r.t.Helper()
			if wire.CodeOf(err) != wire.CodeInvalidName || !strings.Contains(err.Error(), "ignores case") {
				r.t.Fatalf("got %v, want INVALID_NAME with the reason", err)
			}
		}
		r.topic("t")
		orders := r.topic("orders")
		r.fill(0, 1)
		r.backUp()
		_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "Orders"})
		refused(err)
		r.says(r.outcome(r.restoreAs("ORDERS")), "ignores case")

		r.ok(r.c.DeleteTopic(r.ctx, orders)) // the trash keeps its folder
		_, err = r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "Orders"})
		refused(err)
	}, ignoreCase)
}

func TestTopicsMayDifferOnlyInCase(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		for key, name := range []string{"orders", "Orders"} {
			r.topic(name)
			must(r.p.Produce(r.ctx, keyed(name, key)))
		}
		backup := r.backUp()

		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(backup.ID))
		other.want("orders", 0, 1)
		other.want("Orders", 1, 2)

		folding := newBackupRig(r.t, 1, r.store, ignoreCase)
		r.says(folding.outcome(folding.restoreAll(backup.ID)), "ignores case")
	})
}
