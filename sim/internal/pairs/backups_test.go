package pairs

import "github.com/teralog/teralog/client"

const backupURL = "file:///backups"

// startBackup begins a backup, if the run has that feature.
func (r *run) startBackup(s *site) (wait func()) {
	if !r.has(backups) {
		return func() {}
	}
	b := s.admin.Operator().Backups()
	job, err := b.Create(r.ctx, backupURL, client.BackupOptions{Rate: 64 << 10})
	r.ok(err)
	return func() {
		_, err := b.Wait(r.ctx, job, nil)
		r.ok(err)
	}
}

// restore takes an incremental backup of a site, and replaces the site by its restore.
func (r *run) restore(lost *site) *site {
	r.startBackup(lost)()
	for n := range lost.addrs {
		lost.Kill(n + 1)
	}
	s := r.emptySite("c")
	b := s.admin.Operator().Backups()
	job, err := b.Restore(r.ctx, backupURL, client.BackupRestoreOptions{})
	r.ok(err)
	_, err = b.Wait(r.ctx, job, nil)
	r.ok(err)
	return s
}
