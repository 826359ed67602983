package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// ACL is the command `teralog acl`.
func ACL(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "acl", []subcommand{
		{"allow", "allow operations on resources", aclAdd("allow")},
		{"deny", "deny operations, whatever other rules allow", aclAdd("deny")},
		{"ls|list", "list the rules", aclLs},
		{"delete|rm", "delete the rules that match", aclDelete},
		{"check", "say whether an operation is allowed, and by which rule", aclCheck},
	}, args, in, out, notes)
}

// An aclSelection is the flags that describe or filter ACLs.
type aclSelection struct {
	principals        []string
	resources         []wire.ACL // with Type, Name and Prefixed
	ops               []wire.Op
	host              string
	prefixed, cluster bool
}

func (f *flags) aclFlags() *aclSelection {
	s := new(aclSelection)
	f.Func("principal", "user name, role:NAME, or * for every user; repeatable", func(name string) error {
		s.principals = append(s.principals, principalName(name))
		return nil
	})
	for _, t := range []wire.ResourceType{wire.ResourceTopic, wire.ResourceGroup, wire.ResourceTxnID} {
		f.Func(t.String(), "a name, PREFIX* or * for all; repeatable", func(name string) error {
			s.addResource(t, name)
			return nil
		})
	}
	f.BoolVar(&s.cluster, "cluster", false, "the cluster itself")
	f.BoolVar(&s.prefixed, "prefix", false, "take the names as prefixes")
	f.Func("op", "read, write, create, delete, alter, alter-only, describe, describe-configs, alter-configs or all; separated by commas", s.addOps)
	f.StringVar(&s.host, "host", "", "client IP address or network, such as 10.0.0.0/8")
	f.Alias("transactional-id", "txn", "txn-id")
	f.Alias("prefix", "prefixed")
	f.Alias("op", "operation")
	return s
}

func (s *aclSelection) addResource(t wire.ResourceType, value string) {
	names := []string{value}
	if t == wire.ResourceTopic { // other names may contain commas
		names = strings.Split(value, ",")
	}
	for _, name := range names {
		a := wire.ACL{Type: t, Name: strings.TrimSpace(name)}
		if a.Name != wire.Wildcard {
			a.Name, a.Prefixed = strings.CutSuffix(a.Name, wire.Wildcard)
		}
		s.resources = append(s.resources, a)
	}
}

func (s *aclSelection) addOps(names string) error {
	for name := range strings.SplitSeq(names, ",") {
		op, err := wire.ParseOp(name)
		if err != nil {
			return err
		}
		s.ops = append(s.ops, op)
	}
	return nil
}

func (s *aclSelection) allResources() (all []wire.ACL) {
	for _, a := range s.resources {
		a.Prefixed = a.Prefixed || s.prefixed
		all = append(all, a)
	}
	if s.cluster {
		all = append(all, wire.ACL{Type: wire.ResourceCluster})
	}
	return all
}

// expand returns an ACL for each principal, resource and operation.
func (s *aclSelection) expand(deny bool) (all []wire.ACL, _ error) {
	for _, principal := range s.principals {
		for _, a := range s.allResources() {
			for _, op := range s.ops {
				a.Principal, a.Host, a.Op, a.Deny = principal, s.host, op, deny
				all = append(all, a)
			}
		}
	}
	if len(all) == 0 {
		return nil, usageError("give --principal, --op, and one of --topic, --group, --transactional-id and --cluster")
	}
	return all, nil
}

// find lists the ACLs that equal the selection in each part that it gives.
func (s *aclSelection) find(ctx context.Context, c *client.Client) ([]wire.ACL, error) {
	all, err := c.ListACLs(ctx)
	resources := s.allResources()
	return slices.DeleteFunc(all, func(a wire.ACL) bool {
		return excludes(s.principals, a.Principal) || excludes(s.ops, a.Op) || s.host != "" && s.host != a.Host || s.prefixed && len(resources) == 0 && !a.Prefixed ||
			excludes(resources, wire.ACL{Type: a.Type, Name: a.Name, Prefixed: a.Prefixed})
	}), err
}

func excludes[T comparable](filter []T, v T) bool {
	return len(filter) > 0 && !slices.Contains(filter, v)
}

func (f *flags) printACLs(acls []wire.ACL) error {
	rows, t := formatACLs(acls)
	return f.print(rows, t)
}

func formatACLs(acls []wire.ACL) ([]any, *table) {
	rows, t := []any{}, newTable("PRINCIPAL", "PERMISSION", "OPERATION", "TYPE", "NAME", "HOST")
	for _, a := range acls {
		permission, name, host := "allow", cmp.Or(a.Name, "-"), cmp.Or(a.Host, wire.Wildcard)
		if a.Deny {
			permission = "deny"
		}
		if a.Prefixed {
			name += wire.Wildcard
		}
		rows = append(rows, map[string]any{"principal": a.Principal, "permission": permission, "op": a.Op.String(),
			"resource_type": a.Type.String(), "resource": a.Name, "prefix": a.Prefixed, "host": host})
		t.row(a.Principal, permission, a.Op, a.Type, name, host)
	}
	return rows, t
}

func aclAdd(verb string) func(context.Context, []string, io.Reader, io.Writer, io.Writer) error {
	return func(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
		f := newFlags(strings.ReplaceAll(`Usage: teralog acl VERB --principal NAME --topic T --op OP [flags]

Adds one rule for each principal, resource and operation.

  teralog acl VERB --principal billing --topic orders --group billing --op read
  teralog acl VERB --principal shop --topic 'shop.*' --op write,create
`, "VERB", verb), out)
		s := f.aclFlags()
		return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
			acls, err := s.expand(verb == "deny")
			if err == nil {
				err = c.CreateACLs(ctx, acls...)
			}
			if err != nil {
				return err
			}
			if r, err := c.CheckACL(ctx, wire.CheckACLRequest{Principal: acls[0].Principal, Type: wire.ResourceCluster, Op: wire.OpAlter}); err == nil {
				warnUnenforced(notes, r)
			}
			return f.printACLs(acls)
		})
	}
}

func warnUnenforced(notes io.Writer, r wire.CheckACLResponse) {
	if !r.Enforced {
		fmt.Fprintln(notes, "warning: the broker runs without --auth, so ACLs are stored but not enforced")
	}
}

func aclLs(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog acl ls [flags]\n\nThe flags select rules by their exact values.\n\n  teralog acl ls --principal billing\n", out)
	s := f.aclFlags()
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		acls, err := s.find(ctx, c)
		if err != nil {
			return err
		}
		return f.printACLs(acls)
	})
}

func aclDelete(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog acl delete --principal NAME [--topic T] [--op OP] [flags]

Deletes the rules that acl ls shows for the same flags, and prints them. It asks
first unless a principal, a resource and an operation are all given.

  teralog acl delete --principal billing --topic orders --op read
`, out)
	s := f.aclFlags()
	allow, deny := f.Bool("allow", false, "only rules that allow"), f.Bool("deny", false, "only rules that deny")
	dry, yes := f.Bool("dry-run", false, "only print the rules"), f.Bool("yes", false, "do not ask for confirmation")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if len(s.principals)+len(s.allResources()) == 0 {
			return usageError("give --principal or a resource")
		}
		acls, err := s.find(ctx, c)
		if err != nil {
			return err
		}
		if acls = slices.DeleteFunc(acls, func(a wire.ACL) bool { return *allow != *deny && a.Deny != *deny }); len(acls) == 0 {
			return &exitError{Code: exitNotFound, Err: errors.New("no rule matches; `teralog acl ls` lists them")}
		}
		if _, partial := s.expand(false); !*dry {
			_, rules := formatACLs(acls)
			if err := confirm(ctx, in, notes, *yes || partial == nil, fmt.Sprintf("delete %d rules", len(acls)), "yes", rules); err != nil {
				return err
			}
			if err := c.DeleteACLs(ctx, acls...); err != nil {
				return err
			}
		}
		return f.printACLs(acls)
	})
}

func aclCheck(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog acl check [--principal NAME] --topic T --op OP [flags]

Prints the decision and the deciding rule. Exits with 5 if it is a denial.
Rules for specific hosts apply only with --host. Without --principal it
checks your own login, with the roles of its token.

  teralog acl check --principal billing --topic orders --op write
`, out)
	s := f.aclFlags()
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if len(s.principals) == 0 {
			s.principals = []string{""}
		}
		acls, err := s.expand(false)
		if err != nil {
			return err
		}
		a := acls[0]
		if len(acls) > 1 || a.Prefixed {
			return usageError("give one principal, one full resource name and one operation")
		}
		r, err := c.CheckACL(ctx, wire.CheckACLRequest{Principal: a.Principal, Host: a.Host, Type: a.Type, Name: a.Name, Op: a.Op})
		if err != nil {
			return err
		}
		warnUnenforced(notes, r)
		decision := "allowed"
		if !r.Allowed {
			decision, err = "denied", &exitError{Code: exitAuth}
		}
		return cmp.Or(f.report(map[string]any{"allowed": r.Allowed, "reason": r.Reason, "enforced": r.Enforced}, "%s (%s)", decision, r.Reason), err)
	})
}
