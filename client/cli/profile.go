package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/teralog/teralog/internal/auth/certdir"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// Profile is the command `teralog profile`.
func Profile(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "profile", []subcommand{
		{"add|create|set", "save connection flags under a name, or change them", profileAdd},
		{"use", "make a profile the default", profileUse},
		{"ls|list", "list profiles", profileList},
		{"delete|rm", "delete a profile", profileDelete},
	}, args, in, out, notes)
}

// A profileFile holds named sets of connection flags.
type profileFile struct {
	Current  string                       `json:"current"`
	Profiles map[string]map[string]string `json:"profiles"`

	path string // "": the user has no configuration directory
}

func loadProfiles() (*profileFile, error) {
	path := os.Getenv("TERALOG_CLIENT_PROFILES")
	if dir, err := os.UserConfigDir(); err == nil && path == "" {
		path = filepath.Join(dir, "teralog", profilesFile)
	}
	return readProfiles(path)
}

// readProfiles takes a missing file for an empty one. It follows a link, since paths may be relative to the file.
func readProfiles(path string) (*profileFile, error) {
	p := &profileFile{path: path}
	if st, err := os.Lstat(path); err == nil && st.Mode()&fs.ModeSymlink != 0 {
		target, _ := filepath.EvalSymlinks(path)
		p.path = cmp.Or(target, path)
	}
	b, err := textfile.Read(p.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	lines, err := textfile.Lines(b)
	b = []byte(strings.Join(lines, "\n"))
	if err = cmp.Or(err, textfile.CheckUTF8(b)); err == nil && len(bytes.TrimSpace(b)) > 0 {
		d := json.NewDecoder(bytes.NewReader(b))
		d.DisallowUnknownFields()
		err = d.Decode(p)
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			err = fmt.Errorf("line %d: %w", 1+bytes.Count(b[:syntax.Offset], []byte("\n")), err)
		} else if err != nil {
			err = errors.New(`expected {"current": "NAME", "profiles": {"NAME": {"FLAG": "VALUE"}}}`)
		}
	}
	if err != nil {
		return nil, usageError("%s: %w", p.path, err)
	}
	if p.Profiles == nil {
		p.Profiles = map[string]map[string]string{}
	}
	return p, nil
}

// save replaces the file atomically. Only its owner can read it, since it may
// hold credentials.
func (p *profileFile) save() error {
	if p.path == "" {
		return errors.New("no configuration directory; set HOME or TERALOG_CLIENT_PROFILES")
	}
	if err := os.MkdirAll(filepath.Dir(p.path), 0o700); err != nil {
		return err
	}
	tmp, err := os.CreateTemp(filepath.Dir(p.path), ".profiles")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	if err := errors.Join(writeJSON(tmp, p), tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), p.path)
}

func (p *profileFile) require(name string) error {
	if p.Profiles[name] == nil {
		return &exitError{Code: exitNotFound, Err: fmt.Errorf("no profile %q; `teralog profile ls` lists them", name)}
	}
	return nil
}

// resolved returns the flags of a profile, with the full paths of the files beside the profiles.
func (p *profileFile) resolved(name string) map[string]string {
	profile := maps.Clone(p.Profiles[name])
	dir, _ := filepath.Abs(filepath.Dir(p.path))
	former := movedFrom(name, profile, dir)
	for key, value := range profile {
		rest, beside := strings.CutPrefix(value, besideConfig)
		if !beside && former != "" {
			rest, beside = strings.CutPrefix(value, former)
		}
		if beside && namesFile(key) {
			profile[key] = filepath.Join(dir, filepath.FromSlash(rest))
		}
	}
	return profile
}

// movedFrom returns the former path of dir, with a separator at its end, or "". Up to 0.6, cluster init
// wrote full paths. They stay in use for as long as they can be read.
func movedFrom(name string, profile map[string]string, dir string) string {
	former, file := filepath.Split(profile["tls-ca"])
	if name != adminProfile || file != certdir.CAFile || !filepath.IsAbs(former) {
		return ""
	}
	_, gone := os.Stat(profile["tls-ca"])
	if _, err := os.Stat(filepath.Join(dir, file)); gone == nil || err != nil {
		return ""
	}
	return former
}

func namesFile(flag string) bool {
	return slices.Contains([]string{"tls-ca", "tls-cert", "tls-key", registryFlag + "-ca", registryFlag + "-cert", registryFlag + "-key"}, flag) || strings.HasSuffix(flag, "-file")
}

func isConnectionFlag(name string) bool {
	set := flagset.New("")
	new(connection).addFlags(set)
	return set.Lookup(name) != nil
}

// applyProfile sets the connection flags that the command line left out. The
// default profile does not apply when the user names servers: its credentials
// belong to another cluster.
func (f *flags) applyProfile() error {
	if f.profile == "" && (f.IsSet("servers") || os.Getenv("TERALOG_SERVERS") != "") {
		return nil
	}
	p, err := loadProfiles()
	if f.profile == "" && (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR)) {
		return nil // a service account with an unusable HOME
	}
	if err != nil || f.profile == "" && p.Current == "" {
		return err
	}
	name := cmp.Or(f.profile, p.Current)
	profile := p.resolved(name)
	overridden := f.overriddenBy(profile)
	withRegistry := f.takesRegistryOf(profile)
	for key, value := range profile {
		if !isConnectionFlag(key) && !isRegistryFlag(key) {
			return usageError("%s: profile %q: %q is not a connection flag", p.path, name, key)
		}
		if f.IsSet(key) || isRegistryFlag(key) && !withRegistry {
			continue
		}
		if _, err := f.Apply([]string{"--" + key + "=" + value}); err != nil {
			return usageError("%s: profile %q: %w", p.path, name, err)
		}
	}
	if len(overridden) > 0 {
		fmt.Fprintf(f.notes, "warning: profile %s overrides %s\n", printable(name), strings.Join(overridden, "; and "))
		f.doubtful = f.profile == ""
	}
	return p.require(name)
}

// identityVariables are the defaults of the flags that say who runs a command, and where.
var identityVariables = []struct{ variable, flag string }{
	{"TERALOG_SERVERS", "servers"},
	{"TERALOG_USER", "auth-user"},
	{"TERALOG_TOKEN_FILE", "auth-token-file"},
	{"TERALOG_CLIENT_TLS_CERT", "tls-cert"},
}

// overriddenBy describes the identityVariables that a profile would take the effect from.
func (f *flags) overriddenBy(profile map[string]string) (all []string) {
	for _, v := range identityVariables {
		given := os.Getenv(v.variable)
		path, _ := filepath.Abs(given) // as a profile stores a file's name
		if used, stored := profile[v.flag]; stored && given != "" && used != given && used != path && !f.IsSet(v.flag) {
			all = append(all, fmt.Sprintf("%s=%s with %s, unless you give --%s", v.variable, printable(given), printable(used), v.flag))
		}
	}
	return all
}

// editProfile runs a subcommand that changes the named profile.
func (f *flags) editProfile(ctx context.Context, args []string, result string, edit func(p *profileFile, name string) error) error {
	return f.runLocal(ctx, args, 1, 1, func(args []string) error {
		p, err := loadProfiles()
		if err != nil {
			return err
		}
		if err := edit(p, args[0]); err != nil {
			return err
		}
		if err := p.save(); err != nil {
			return err
		}
		return f.report(map[string]string{"name": args[0], "result": result}, "%s profile %s", result, printable(args[0]))
	})
}

func profileAdd(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog profile add NAME [flags]

Saves the connection and schema registry flags given. Select the profile with
--profile, TERALOG_PROFILE or "teralog profile use".

  teralog profile add prod --servers a:7400,b:7400 --tls-ca ca.pem
`, out)
	f.addRegistryFlags()
	return f.editProfile(ctx, args, "saved", func(p *profileFile, name string) error {
		if !wire.ValidName(name) {
			return usageError("%q is not a profile name; use letters, digits, dots, dashes and underscores", name)
		}
		if p.Profiles[name] == nil {
			p.Profiles[name] = map[string]string{"servers": f.servers}
		}
		f.Visit(func(g *flag.Flag) {
			value := g.Value.String()
			isPath := namesFile(g.Name) && !strings.HasPrefix(value, besideConfig)
			if abs, err := filepath.Abs(value); isPath && value != "" && value != "-" && err == nil {
				value = abs
			}
			if isConnectionFlag(g.Name) || isRegistryFlag(g.Name) {
				p.Profiles[name][g.Name] = value
			}
		})
		_, err := parseServers(f.servers)
		return cmp.Or(err, checkRegistryOf(p.Profiles[name]))
	})
}

func profileUse(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog profile use NAME [flags]

The default profile applies unless --profile, --servers or their environment
variables are set.
`, out)
	return f.editProfile(ctx, args, "selected", func(p *profileFile, name string) error {
		p.Current = name
		return p.require(name)
	})
}

func profileDelete(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog profile delete NAME [flags]\n", out)
	return f.editProfile(ctx, args, "deleted", func(p *profileFile, name string) error {
		err := p.require(name)
		delete(p.Profiles, name)
		if p.Current == name {
			p.Current = ""
		}
		return err
	})
}

func profileList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog profile ls [flags]\n", out)
	return f.runLocal(ctx, args, 0, 0, func([]string) error {
		p, err := loadProfiles()
		if err != nil {
			return err
		}
		rows, text := []any{}, newTable("PROFILE", "CURRENT", "SERVERS")
		for _, name := range slices.Sorted(maps.Keys(p.Profiles)) {
			servers := p.Profiles[name]["servers"]
			rows = append(rows, map[string]any{"name": name, "current": name == p.Current, "servers": servers})
			text.row(name, name == p.Current, servers)
		}
		return f.print(rows, text)
	})
}
