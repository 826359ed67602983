package integration

import (
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// With its old offset, the group would skip what it was reset to read again.
func TestResetOffsetIsCopied(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "one two"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.commit(2)
		b.settle("dr")
		b.want("group offset", b.committed(), 2)

		id := wire.PartitionID{Topic: a.Broker(1).Image().Topic("orders").ID}
		conn := value(rpc.Dial(a.ctx, a.Net, a.addrs[0], rpc.DialOptions{}))(a)
		defer conn.Close()
		reset := &wire.OffsetCommitRequest{
			Group: "billing", Offsets: []wire.GroupOffset{{ID: id, Offset: -1}},
		}
		a.must(conn.Do(a.ctx, reset, new(wire.OffsetCommitResponse)))
		b.settle("dr")
		b.want("group offset after the reset", b.committed(), -1)
	})
}

// An earlier release could create the topic; here a restore does.
func TestDryRunAcceptsAReservedName(t *testing.T) {
	const name, url = "__consumer_offsets", "file:///backups"
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 1, func(c *broker.Config, _ *broker.Env) { c.BackupRoot = "file:///" })
		b := newSite(t, network, store, "b", 1)
		a.create("orders", 1)
		a.must(a.write("orders", "one"))
		backups := a.Operator().Backups()
		wait := func(job client.BackupJob, err error) {
			a.must(err)
			value(backups.Wait(a.ctx, job, nil))(a)
		}
		wait(backups.Create(a.ctx, url, client.BackupOptions{}))
		wait(backups.Restore(a.ctx, url, client.BackupRestoreOptions{Topics: map[string]string{"orders": name}}))

		spec := a.spec("dr")
		spec.Topics = []string{name}
		b.want("notes", value(b.Operator().Mirrors().Plan(b.ctx, spec))(b).Notes, "[]")
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.holds(name, "0:one")
	})
}
