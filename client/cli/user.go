package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// User is the command `teralog user`.
func User(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "user", []subcommand{
		{"create|add", "create a user", userCreate},
		{"import", "create Kafka's users with their passwords, from a dump of its metadata", userImport},
		{"ls|list", "list the users", userLs},
		{"passwd", "replace a user's password", userPasswd},
		{"alter", "change a user's roles, tenant or superuser status", userAlter},
		{"delete|rm", "delete a user and what it was allowed, and end its connections", userDelete},
	}, args, in, out, notes)
}

// principalName accepts Kafka's spelling too.
func principalName(s string) string { return strings.TrimPrefix(strings.TrimSpace(s), "User:") }

func (f *flags) passwordFlag() *string {
	return f.String("password-file", "", "file with the new password on one line; - is standard input")
}

func readNewPassword(path string, in io.Reader) (password string, err error) {
	switch path {
	case "":
		err = errors.New("--password-file is required; passwords are never taken from the command line")
	case "-":
		var text []byte
		if text, err = io.ReadAll(io.LimitReader(in, 64<<10)); err == nil {
			password, err = wire.ParsePasswordFile(text)
		}
	default:
		password, err = client.ReadPasswordFile(path)
	}
	if err != nil {
		return "", usageError("%w", err)
	}
	return password, nil
}

func (f *flags) userFlags() *wire.User {
	u := new(wire.User)
	f.StringVar(&u.Tenant, "tenant", "", "tenant whose quota the user shares; empty: that of the listener")
	f.BoolVar(&u.Superuser, "superuser", false, "exempt the user from ACLs")
	return u
}

func (f *flags) rolesFlag(name, usage string) *[]string {
	roles := new([]string)
	f.Func(name, usage+"; repeatable, or separated by commas", func(list string) error {
		for role := range strings.SplitSeq(list, ",") {
			*roles = append(*roles, strings.TrimPrefix(strings.TrimSpace(role), wire.RolePrefix))
		}
		return nil
	})
	return roles
}

func (f *flags) reportUser(err error, name, result string) error {
	if err != nil {
		return err
	}
	return f.report(map[string]any{"user": name, "result": result}, "%s user %s", result, name)
}

func userCreate(ctx context.Context, args []string, in io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog user create NAME --password-file FILE [flags]

A new user can do nothing until an ACL allows it. With role:NAME, the members of that role get a tenant.

  teralog user create billing --password-file billing.password --tenant shop
  teralog user create role:payments --no-password --tenant shop
`, out)
	file, u := f.passwordFlag(), f.userFlags()
	roles := f.rolesFlag("role", "role to grant")
	noPassword := f.Bool("no-password", false, "the user logs in by client certificate or token only")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) (err error) {
		password := ""
		if !*noPassword {
			password, err = readNewPassword(*file, in)
		} else if *file != "" {
			err = usageError("--no-password and --password-file exclude each other")
		}
		if err != nil {
			return err
		}
		u.Name, u.Roles = principalName(args[0]), strings.Join(*roles, ",")
		return f.reportUser(c.CreateUser(ctx, *u, password), u.Name, "created")
	})
}

func userPasswd(ctx context.Context, args []string, in io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog user passwd NAME --password-file FILE [flags]

Connections that logged in with the old password are closed.

  teralog user passwd billing --password-file new.password
`, out)
	file := f.passwordFlag()
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		password, err := readNewPassword(*file, in)
		if err != nil {
			return err
		}
		name := principalName(args[0])
		return f.reportUser(c.SetPassword(ctx, name, password), name, "updated")
	})
}

func userAlter(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog user alter NAME [flags]

  teralog user alter billing --tenant finance --superuser=false
  teralog user alter billing --role payments --remove-role trainees
`, out)
	u := f.userFlags()
	grant, revoke := f.rolesFlag("role", "role to grant"), f.rolesFlag("remove-role", "role to take away")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		u.Name = principalName(args[0])
		roles, attributes := len(*grant)+len(*revoke) > 0, f.IsSet("tenant") || f.IsSet("superuser")
		if !roles && !attributes {
			return usageError("give --role, --remove-role, --tenant or --superuser")
		}
		if roles {
			if err := c.AlterRoles(ctx, u.Name, *grant, *revoke); err != nil || !attributes {
				return f.reportUser(err, u.Name, "updated")
			}
		}
		users, err := c.ListUsers(ctx)
		if err != nil {
			return err
		}
		for _, old := range users {
			if old.Name == u.Name && !f.IsSet("tenant") {
				u.Tenant = old.Tenant
			}
			if old.Name == u.Name && !f.IsSet("superuser") {
				u.Superuser = old.Superuser
			}
		}
		return f.reportUser(c.AlterUser(ctx, *u), u.Name, "updated")
	})
}

func userDelete(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog user delete NAME [flags]

Deletes the user and the rules that allow it something, and prints them. Denials
stay. It refuses while delayed records of the user are pending.

  teralog user delete billing --dry-run
  teralog user delete billing --keep-rules    # a certificate or token has that name too
`, out)
	var o client.RemoveUserOptions
	f.BoolVar(&o.KeepRules, "keep-rules", false, "keep all rules, which then apply to any certificate, token or later user of that name")
	f.BoolVar(&o.DryRun, "dry-run", false, "only print the rules")
	f.Bool("yes", false, "accepted for scripts; this command never asks")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		name := principalName(args[0])
		rules, err := c.Operator().RemoveUser(ctx, name, o)
		if err != nil {
			return err
		}
		removed, removedTable := formatACLs(rules.Removed)
		kept, keptTable := formatACLs(rules.Kept)
		result := tense(o.DryRun, "would delete", "deleted")
		tables := []*table{newTable(result + " user " + printable(name))}
		if len(removed) > 0 {
			tables = append(tables, newTable(result+" these rules, also for certificates and tokens of that name:"), removedTable)
		}
		if len(kept) > 0 {
			tables = append(tables, newTable("these rules stay:"), keptTable)
		}
		return f.print(map[string]any{"user": name, "result": result, "dry_run": o.DryRun, "removed_rules": removed, "kept_rules": kept}, tables...)
	})
}

func userLs(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog user ls [flags]\n\n  teralog user ls -o json\n", out)
	return runOn(ctx, f, args, (*client.Client).ListUsers, func(_ *client.Client, users []wire.User) error {
		rows, t := []any{}, newTable("USER", "TENANT", "SUPERUSER", "PASSWORD", "ROLES")
		for _, u := range users {
			roles := strings.FieldsFunc(u.Roles, func(r rune) bool { return r == ',' })
			rows = append(rows, map[string]any{"name": u.Name, "tenant": u.Tenant, "superuser": u.Superuser, "has_password": u.HasPassword, "roles": roles})
			t.row(u.Name, cmp.Or(u.Tenant, "-"), u.Superuser, u.HasPassword, cmp.Or(u.Roles, "-"))
		}
		return f.print(rows, t)
	})
}
