package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

func TestBackupOfAStandbyEndsAtTheCut(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		const url = "file:///backups"
		network, store := wire.NewMemNet(), storage.NewMemFS(1)
		root := func(c *broker.Config, _ *broker.Env) { c.BackupRoot = url }
		a, b, c := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 3, root), newSite(t, network, store, "c", 3, root)
		a.create("orders", 2)
		loseAfterCut(a, b)
		time.Sleep(2 * time.Second)
		b.commit(0) // as if the cut's offset had not been copied yet
		for group, offset := range map[string]wire.Offset{"local-ahead": 6, "local-behind": 2} {
			b.must(b.SetGroupOffsets(b.ctx, group, client.GroupOffset{TopicPartition: client.TopicPartition{Topic: "orders"}, Offset: offset}))
		}

		backups := b.Operator().Backups()
		job := value(backups.Wait(b.ctx, value(backups.Create(b.ctx, url, client.BackupOptions{}))(b), nil))(b)
		b.want("the standby's offset", b.committed(), 0)
		backups = c.Operator().Backups()
		restore := value(backups.Wait(c.ctx, value(backups.Restore(c.ctx, url, client.BackupRestoreOptions{}))(c), nil))(c)

		c.want("the restore's warning", restore.Warning, "")
		c.want("the offset of the source's group", c.committed(), 1)
		for group, want := range map[string]wire.Offset{"local-ahead": 3, "local-behind": 2} {
			c.want(group, value(c.GroupOffsets(c.ctx, group, "orders"))(c)[0].Offset, want)
		}
		c.must(c.write("orders", "new"))
		time.Sleep(20 * time.Second) // the source's delayed record is due
		c.want("records", c.values("orders"), "before new")
		b.fails(errors.New(job.Warning), "after the mirror's cut are left out of these copies: orders.")
		b.fails(errors.New(job.Warning), "delayed records are left out of these copies: orders.")
	})
}

func TestBackupOfABusyStandbySplitsNoTransaction(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		const url = "file:///backups"
		network, store := wire.NewMemNet(), storage.NewMemFS(1)
		root := func(c *broker.Config, _ *broker.Env) { c.BackupRoot = url }
		a, b, c := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 1, root), newSite(t, network, store, "c", 1, root)
		a.create("orders", 1)
		a.create("payments", 1)
		spec := a.spec("dr")
		spec.Topics = []string{"orders", "payments"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		var job client.BackupJob
		backups := b.Operator().Backups()
		for n := range 20 {
			p := a.begin(fmt.Sprint(n))
			value(p.Produce(a.ctx, record("payments", fmt.Sprint(n))))(a)
			if n == 15 {
				job = value(backups.Create(b.ctx, url, client.BackupOptions{}))(b)
			}
			a.must(p.Commit(a.ctx))
			time.Sleep(150 * time.Millisecond)
		}
		job = value(backups.Wait(b.ctx, job, nil))(b)
		b.want(job.Warning, strings.Contains(job.Warning, "no cut"), false)
		backups = c.Operator().Backups()
		value(backups.Wait(c.ctx, value(backups.Restore(c.ctx, url, client.BackupRestoreOptions{}))(c), nil))(c)
		c.want("payments", c.values("payments"), c.values("orders"))
		c.want("the first orders are restored", strings.HasPrefix(c.values("orders"), "0 1 2"), true)
	})
}
