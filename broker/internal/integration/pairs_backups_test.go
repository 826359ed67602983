package integration

import (
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire/rpc"
)

const pairBackupURL = "file:///backups"

// startBackup begins a backup, if the run has that feature.
func (r *pairRun) startBackup(s *pairSite) (wait func()) {
	if !r.has(pairBackups) {
		return func() {}
	}
	b := s.admin.Operator().Backups()
	job, err := b.Create(r.ctx, pairBackupURL, client.BackupOptions{Rate: 64 << 10})
	r.ok(err)
	return func() {
		_, err := b.Wait(r.ctx, job, nil)
		r.ok(err)
	}
}

// restore takes an incremental backup of a site, and replaces the site by its restore.
func (r *pairRun) restore(lost *pairSite) *pairSite {
	r.startBackup(lost)()
	for n := range lost.addrs {
		lost.Kill(n + 1)
	}
	s := r.emptySite("c")
	b := s.admin.Operator().Backups()
	job, err := b.Restore(r.ctx, pairBackupURL, client.BackupRestoreOptions{})
	r.ok(err)
	_, err = b.Wait(r.ctx, job, nil)
	r.ok(err)
	return s
}

// producers counts those that the replicas of the topic remember.
func (s *pairSite) producers() (n int) {
	for node := range s.addrs {
		for _, p := range s.Broker(node + 1).Set().Partitions() {
			if done := make(chan error, 1); p.Topic() == pairTopic {
				p.Maintain(func(l *storage.Log, now mem.Now) error {
					n += len(l.Producers().List(now))
					return nil
				}, func(err error) { done <- err })
				<-done
			}
		}
	}
	return n
}

// The producers in a mirror's copy belong to its source, so a restore must make the log
// forget them, as a promotion does.
func TestRestoreOfAMirrorsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &pairRun{t: t, ctx: t.Context(), features: []string{pairBackups}, net: rpc.NewMemNet(), store: vfs.NewMemFS(1)}
		source := r.newSite("a")
		r.create(source)
		r.produce(source, 0)()
		target := r.startMirror(source)
		target.Await("the copy knows the producer", func() bool { return target.producers() > 0 })
		if n := r.restore(target).producers(); n > 0 {
			t.Fatalf("the log remembers %d producers", n)
		}
	})
}
