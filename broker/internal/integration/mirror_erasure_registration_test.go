package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A deletion removes the links in one command and the record in the next. A new controller may find only the record.
func TestReceiptNamesAMirrorWhoseDeletionWasInterrupted(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		record, _ := meta.Find(b.Broker(1).Image(), "dr")
		b.must(b.DeleteMirror(b.ctx, "dr"))
		time.Sleep(10 * time.Second)
		record.State, record.Version = wire.MirrorDeleting, coord.Absent
		b.must(b.submit(coord.Put{Ops: []coord.Op{record.Op()}}))
		time.Sleep(10 * time.Second)
		a.wantErasedOrNamed(a.eraseValue("Mallory"), b)
	})
}

// The versions of a standby's metadata go back with its directories.
func TestMirrorCreatedAgainOnARestoredStandbyErases(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		putBack := b.Cluster.Backup()
		mirroredPerson(a, b)
		b.must(b.PauseMirror(b.ctx, "dr"))
		b.must(b.ResumeMirror(b.ctx, "dr"))
		a.create("orders-new", 1) // which is registered with a later version of the mirror
		time.Sleep(time.Minute)
		putBack()
		time.Sleep(10 * time.Second)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(10 * time.Second)
		t.Log("the mirror's problem:", b.status("dr").Problem())
		a.confirms(a.eraseValue("Mallory"))
		b.wantOnDisk("Mallory", false)
	})
}
