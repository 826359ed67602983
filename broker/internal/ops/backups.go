package ops

import (
	"net/url"

	"github.com/teralog/teralog/broker/internal/job/backup"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

var serveBackup = via(backups, (*backup.Service).Serve)

// Whatever takes a URL is for superusers. A backup exposes every record and password
// verifier, and the brokers reach its URL with their own files and credentials.
var backupOps = []*Operation{
	// /api/backups goes on to backup.list, as its caller.
	{Name: "backup.status", Needs: Rights{Cluster: describe},
		HTTP: routes{"/api/backup-jobs", "/api/backups"}, native: serveBackup, actions: []any{backupapi.Status}},
	{Name: "backup.list", Needs: Rights{Cluster: alter}, Superuser: true,
		native: serveBackup, actions: []any{backupapi.List}},
	backupChange("backup.create", backupapi.Create),
	backupChange("backup.restore", backupapi.Restore),
	backupChange("backup.verify", backupapi.Verify),
	backupChange("backup.delete", backupapi.Delete),
	backupChange("backup.cancel", backupapi.Cancel),
	backupChange("backup.schedule", backupapi.Schedule),
	{Name: "backup.forget", Needs: Rights{Cluster: alter}, Superuser: true, Audit: "backup.forget", Level: feature.Erasures, subject: "forgetting a backup location",
		native: serveBackup, actions: []any{backupapi.Forget}, check: on(checkBackup)},
}

func backupChange(name, action string) *Operation {
	return &Operation{Name: name, Needs: Rights{Cluster: alter}, Superuser: true, Audit: name,
		native: serveBackup, actions: []any{action}, check: on(checkBackup)}
}

func checkBackup(c *check, m *wire.BackupRequest) {
	r, _ := backupapi.Parse(m) // actionOf has accepted it
	if u, err := url.Parse(r.URL); err != nil || u.User != nil || u.RawQuery != "" {
		r.URL = "(malformed)" // it may hold a secret
	}
	c.audit(cluster, "", "%s", r.Message().Body)
}
