package access

import (
	"cmp"
	"net/url"

	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// backup reserves URLs for superusers. A backup exposes every record and password
// verifier, and the brokers reach its URL with their own files and credentials.
func backup(c *check, m *wire.BackupRequest) {
	r, err := backupapi.Parse(m)
	switch {
	case err != nil || r.Action == backupapi.Status:
		c.need(wire.OpDescribe, cluster, "")
		c.Err = cmp.Or(c.Err, err)
	case c.who.Guard != nil && !c.who.Superuser:
		_ = c.who.Guard.Deny(c.who, wire.OpAlter, cluster, "") // records the denial
		c.Err = wire.Errorf(wire.CodeDenied, "only a superuser may run `backup %s`", r.Action)
	case r.Action != backupapi.List:
		if u, err := url.Parse(r.URL); err != nil || u.User != nil || u.RawQuery != "" {
			r.URL = "(malformed)" // it may hold a secret
		}
		c.intend("backup."+r.Action, cluster, "", r.Message().Body)
	}
}
