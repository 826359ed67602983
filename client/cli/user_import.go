package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/cli/internal/kafkadump"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// The results of importing a user.
const (
	importCreated  = "created"
	importReplaced = "replaced"
	importSkipped  = "skipped"
	importFailed   = "failed"
)

// An importedUser is a row of the command's output.
type importedUser struct {
	Name       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
	Result     string   `json:"result"`
	Reason     string   `json:"reason,omitempty"`

	verifiers []wire.Verifier
}

func userImport(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog user import FILE... [flags]

Creates Kafka's SCRAM users with their passwords. A FILE, or - for standard input, holds the output
of Kafka's dump tool for the metadata snapshot and log of one controller. Keep it secret.

  kafka-dump-log.sh --cluster-metadata-decoder --files "$(ls *.checkpoint *.log | paste -sd,)" > metadata.txt
  teralog user import metadata.txt --dry-run
  teralog user import metadata.txt --replace --user billing
`, out)
	dry := f.Bool("dry-run", false, "only print what would happen")
	replace := f.Bool("replace", false, "replace the passwords of existing users; a superuser's only if --user names it")
	var named list
	f.Var(&named, "user", "import only this user; repeatable")
	return f.runLocal(ctx, args, 1, len(args), func(paths []string) error {
		dumped, lastOffset, err := readKafkaUsers(paths, in)
		if err != nil {
			return usageError("%w", err)
		}
		if dumped, err = selectUsers(dumped, named); err != nil {
			return err
		}
		fmt.Fprintf(notes, "read Kafka's metadata up to offset %d\n", lastOffset)
		return f.connect(ctx, func(c *client.Client) error {
			existing, err := c.ListUsers(ctx)
			if err != nil {
				return err
			}
			users := planImport(dumped, existing, *replace, len(named) > 0)
			if !*dry {
				err = applyImport(ctx, c, users, textfile.Unquote(strings.TrimSpace(f.login.User)))
			}
			return errors.Join(f.printImport(users, *dry), importError(users, err))
		})
	})
}

func readKafkaUsers(paths []string, in io.Reader) (_ kafkadump.Users, lastOffset int64, _ error) {
	var dump kafkadump.Dump
	read := func(path string) error {
		if path == "-" {
			return dump.Read(in)
		}
		file, err := os.Open(path)
		if err != nil {
			return errors.Unwrap(err) // without the path
		}
		defer file.Close()
		return dump.Read(file)
	}
	for _, path := range paths {
		if err := read(path); err != nil {
			return nil, 0, fmt.Errorf("%s: %w", path, err)
		}
	}
	return dump.Users()
}

// selectUsers returns the named users, or all if none is named.
func selectUsers(all kafkadump.Users, names []string) (kafkadump.Users, error) {
	if len(all) == 0 {
		return nil, &exitError{Code: exitNotFound, Err: errors.New("the dump has no SCRAM user; Kafka keeps PLAIN passwords in its JAAS configuration")}
	}
	if len(names) == 0 {
		return all, nil
	}
	selected := kafkadump.Users{}
	for _, name := range names {
		name = principalName(name)
		if all[name] == nil {
			return nil, &exitError{Code: exitNotFound, Err: fmt.Errorf("the dump has no user %.80q", name)}
		}
		selected[name] = all[name]
	}
	return selected, nil
}

// planImport decides the result for each user, in name order. named says that the caller has listed them.
func planImport(dumped kafkadump.Users, existing []wire.User, replace, named bool) (users []importedUser) {
	byName := map[string]wire.User{}
	for _, u := range existing {
		byName[u.Name] = u
	}
	for _, name := range slices.Sorted(maps.Keys(dumped)) {
		u := importedUser{Name: name, Result: importCreated, verifiers: dumped[name]}
		for _, v := range u.verifiers {
			u.Mechanisms = append(u.Mechanisms, string(v.Mechanism))
		}
		old, exists := byName[name]
		switch err := checkImport(name, u.verifiers); {
		case (old.Superuser || name == "admin") && !named: // the name need not have had such rights in Kafka
			u.Result, u.Reason = importSkipped, "a superuser here; to import it, name it with --user"
		case exists && !replace:
			u.Result, u.Reason = importSkipped, "exists; --replace sets its password"
		case err != nil:
			u.Result, u.Reason = importFailed, err.Error()
		case exists:
			u.Result = importReplaced
		}
		users = append(users, u)
	}
	return users
}

// checkImport foresees the refusals of a broker, for the dry run.
func checkImport(name string, verifiers []wire.Verifier) error {
	if strings.HasPrefix(name, wire.RolePrefix) {
		return fmt.Errorf("a name that begins with %s is a role's", wire.RolePrefix)
	}
	for _, v := range verifiers {
		if !v.Valid() {
			return fmt.Errorf("%s needs %d to %d iterations, a salt of %d to 64 bytes and whole keys, and has %d iterations and %d bytes of salt; set a new password",
				v.Mechanism, wire.MinIterations, wire.MaxIterations, wire.SaltBytes, v.Iterations, len(v.Salt))
		}
	}
	return wire.CheckPrincipal(name)
}

// applyImport carries out a plan and corrects its results. It returns the error that has stopped it, if any.
func applyImport(ctx context.Context, c *client.Client, users []importedUser, self string) (stopped error) {
	apply := func(u *importedUser) {
		if u.Result != importCreated && u.Result != importReplaced {
			return
		}
		if stopped != nil {
			u.Result, u.Reason = importFailed, "not attempted"
			return
		}
		err := c.Operator().ImportUser(ctx, u.Name, u.verifiers, u.Result == importReplaced)
		if err == nil {
			return
		}
		u.Result, u.Reason = importFailed, err.Error()
		switch wire.CodeOf(err) {
		case wire.CodeUserExists, wire.CodeUnknownUser, wire.CodeInvalidName, wire.CodeUnsupported: // these concern one user
		default:
			stopped = err
		}
	}
	own := slices.IndexFunc(users, func(u importedUser) bool { return u.Name == self })
	for i := range users {
		if i != own {
			apply(&users[i])
		}
	}
	if own >= 0 { // last, since a new password ends the command's own login
		apply(&users[own])
	}
	return stopped
}

func (f *flags) printImport(users []importedUser, dry bool) error {
	t := newTable("USER", "MECHANISMS", "RESULT")
	planned := map[string]string{importCreated: "would create", importReplaced: "would replace", importSkipped: "would skip", importFailed: "would fail"}
	for _, u := range users {
		result := tense(dry, planned[u.Result], u.Result)
		if u.Reason != "" {
			result += ": " + u.Reason
		}
		t.row(u.Name, strings.Join(u.Mechanisms, ","), result)
	}
	return f.print(map[string]any{"dry_run": dry, "users": users}, t)
}

func importError(users []importedUser, stopped error) error {
	failed := 0
	for _, u := range users {
		if u.Result == importFailed {
			failed++
		}
	}
	if stopped != nil || failed == 0 {
		return stopped
	}
	return &exitError{Code: exitPartly, Err: fmt.Errorf("%d of %d users cannot be imported", failed, len(users))}
}
