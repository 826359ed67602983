package torture

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/teralog/teralog/wire"
)

// drillUsers are created in the first site only. Mirrors must bring them everywhere else.
type drillUsers struct {
	shop    wire.Credentials // of all clients; its password changes in the second site
	mirror  wire.Credentials
	retired wire.Credentials // is deleted in the second site
}

func newLogin(user string) wire.Credentials {
	return wire.Credentials{User: user, Password: rand.Text()}
}

// requireLogins gives a site's brokers an administrator with a password of its own.
func requireLogins(nodes []*node) (admin wire.Credentials, err error) {
	admin = newLogin("admin")
	for _, n := range nodes {
		file := filepath.Join(n.dir, "admin.password")
		n.args = append(n.args, "-admin-password-file", file)
		err = cmp.Or(err, os.WriteFile(file, []byte(admin.Password), 0o600))
	}
	return admin, err
}

func (u *drillUsers) create(ctx context.Context, site *torture) (err error) {
	*u = drillUsers{newLogin("shop"), newLogin("dr"), newLogin("retired")}
	for _, c := range []wire.Credentials{u.shop, u.mirror, u.retired} {
		err = cmp.Or(err, site.admin.CreateUser(ctx, wire.User{Name: c.User, Superuser: c.User == u.mirror.User}, c.Password))
	}
	allow := func(kind wire.ResourceType, prefix string) wire.ACL {
		return wire.ACL{Principal: u.shop.User, Type: kind, Name: prefix, Prefixed: true, Op: wire.OpAll}
	}
	return cmp.Or(err, site.admin.CreateACLs(ctx, allow(wire.ResourceTopic, "orders"), allow(wire.ResourceTopic, "bank"),
		allow(wire.ResourceGroup, "bank"), allow(wire.ResourceTxnID, "bank")))
}

func (u *drillUsers) change(ctx context.Context, site *torture) error {
	u.shop = newLogin(u.shop.User)
	return cmp.Or(site.admin.SetPassword(ctx, u.shop.User, u.shop.Password), site.admin.DeleteUser(ctx, u.retired.User))
}

func (u *drillUsers) checkRetired(ctx context.Context, site *torture) error {
	c, err := dialAs(&u.retired, addrs(site.nodes)...)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.ListTxns(ctx, true); !errors.Is(err, wire.CodeUnauthenticated) {
		return fmt.Errorf("the login of a deleted user was not refused: %v", err)
	}
	return nil
}
