package backup

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
)

// loginItems returns the item by which a backup remembers that its cluster requires logins, if it
// does. The item is never restored, since checkLogins admits only a cluster that has its own.
func loginItems(image *coord.Image) []repo.Item {
	if !auth.Required(image) {
		return nil
	}
	return []repo.Item{{Table: auth.RequiredTable, Key: auth.RequiredKey, Value: []byte(auth.LoginsOn)}}
}

func isLoginItem(item repo.Item) bool { return item.Table == auth.RequiredTable }

// checkLogins refuses to restore any topic of a secure cluster into an open one.
func checkLogins(m *repo.Manifest, target *coord.Image) error {
	if auth.Required(target) || !slices.ContainsFunc(m.Items, isLoginItem) {
		return nil
	}
	if err := target.Require(feature.RequiredLogins, "restoring the backup of a cluster that requires logins"); err != nil {
		return err
	}
	return invalid("backup %s is of a cluster that requires logins, and this cluster does not; "+
		"set auth on every broker first, and see `teralog cluster logins`", m.ID)
}
