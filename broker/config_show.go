package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/storage/vfs"
)

// A Setting is a key as it is in force. The value of a secret is hidden.
type Setting struct {
	Name, Value string
	From        string // the line of a file, a variable, a flag, or "default"
}

// hidden stands for a secret that is set.
const hidden = "***"

// InForce returns every setting of c, in the order of Keys.
func (c *Config) InForce() []Setting {
	all := make([]Setting, len(Keys))
	for i, k := range Keys {
		all[i] = Setting{Name: k.Name, Value: k.get(c), From: "default"}
		if from := c.From[k.Name]; from != "" {
			all[i].From = from
		}
		if k.Secret && all[i].Value != "" {
			all[i].Value = hidden
		}
	}
	return all
}

// writeSettings writes settings as a configuration file, with where each comes
// from behind it.
func writeSettings(w io.Writer, all []Setting) error {
	const maxAligned = 100 // a longer line must not push all comments off the screen
	width := 0
	for _, s := range all {
		if n := len(s.Name) + len(s.Value); n <= maxAligned {
			width = max(width, n)
		}
	}
	for _, s := range all {
		if _, err := fmt.Fprintf(w, "%s = %-*s  # %s\n", s.Name, max(width-len(s.Name), 0), config.Quote(s.Value), s.From); err != nil {
			return err
		}
	}
	return nil
}

const configHelp = `Usage: teralog config check FILE [flags]

Reads FILE, the environment and any flags as teralog serve would. Prints the
resulting configuration with the source of each value, and any warnings.

  teralog config check /etc/teralog/teralog.conf
  teralog config check teralog.conf --listen 127.0.0.1:7500 -o json
  teralog config check new.conf --install-as /etc/teralog/teralog.conf

With --install-as PATH, $CONFIG_DIR is the folder of PATH. FILE must then also keep
the data directories of the file that is there, and name none of another node.

Exits with 0 if a broker would accept all of it, otherwise 78. Certificates are
checked too, except systemd credentials. Run it on the broker's host, as a user who
can read the data directories: they show whether the cluster requires logins.
A running broker shows its configuration at /config on its --http address.
`

// ConfigCommand is the command `teralog config`.
func ConfigCommand(_ context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	for _, a := range args {
		if a == "-h" || a == "--help" || a == "-help" {
			fmt.Fprint(out, configHelp)
			return nil
		}
	}
	format, args := cutOutputFlag(args)
	switch {
	case format != "text" && format != "json":
		return exitcode.With(exitcode.Usage, fmt.Errorf("-o %q: expected one of text, json", format))
	case len(args) == 0:
		return exitcode.With(exitcode.Usage, errors.New("missing subcommand; see teralog config --help"))
	case args[0] != "check":
		return exitcode.With(exitcode.Usage, fmt.Errorf("unknown subcommand %q; expected check", args[0]))
	case len(args) == 1 || args[1] == "" || args[1][0] == '-':
		return exitcode.With(exitcode.Usage, errors.New("missing file; see teralog config --help"))
	}
	c, warnings, err := checkConfig(args[1], args[2:])
	if err != nil {
		return err
	}
	for _, w := range warnings {
		fmt.Fprintln(notes, "warning:", w)
	}
	if format == "text" {
		return writeSettings(out, c.InForce())
	}
	settings := map[string]any{}
	for _, s := range c.InForce() {
		settings[s.Name] = map[string]string{"value": s.Value, "source": s.From}
	}
	return json.NewEncoder(out).Encode(map[string]any{"settings": settings, "warnings": append([]string{}, warnings...)})
}

// checkConfig reads a file, and the files that it names, as a start would.
func checkConfig(file string, flags []string) (c Config, warnings []string, err error) {
	installed, flags, err := cutInstallFlag(flags)
	if err != nil {
		return c, nil, exitcode.With(exitcode.Usage, err)
	}
	if c, err = readServeAs(installed, append([]string{"--config", file}, flags...), os.Environ()); err != nil {
		return c, nil, err
	}
	if _, absent := os.Stat(installed); installed != "" {
		var before Config
		if absent == nil {
			before, _ = readServe(append([]string{"--config", installed}, flags...), os.Environ()) // the new file may be its correction
		}
		if err := c.checkReplaces(&before, vfs.OS()); err != nil {
			return c, nil, exitcode.With(exitcode.Config, err)
		}
	}
	if err := c.checkDisk(vfs.OS()); err != nil {
		return c, nil, err
	}
	var store *certs.Store
	if c.keyFiles().Available() {
		if store, err = openCerts(c); err != nil {
			return c, nil, err
		}
	}
	if err := store.Refusal(); err != nil {
		return c, nil, exitcode.With(exitcode.Config, err)
	}
	if err := c.checkRegistryFiles(); err != nil {
		return c, nil, exitcode.With(exitcode.Config, err)
	}
	if c.keyFiles().Reaches(c.StoreKeyFile) {
		err = c.loadStoreKeys(new(objstore.Keyring), nil)
	}
	warnings = append(c.warnings(), c.accessNotes()...)
	if exposure := c.exposure(); exposure != "" {
		warnings = append(warnings, exposure+"; `teralog cluster upgrade` refuses until then")
	}
	for _, l := range c.advertised() {
		if cause := l.NameMismatch(store); cause != "" {
			warnings = append(warnings, cause)
		}
	}
	return c, warnings, err
}

// cutInstallFlag separates --install-as from the flags of serve.
func cutInstallFlag(args []string) (path string, rest []string, _ error) {
	for i, arg := range args {
		name, value, joined := strings.Cut(arg, "=")
		if name != "--install-as" && name != "-install-as" {
			continue
		}
		rest = args[i+1:]
		if !joined && len(rest) > 0 {
			value, rest = rest[0], rest[1:]
		}
		path, err := config.Path(value)
		if st, _ := os.Stat(path); err != nil || path == "" || st != nil && st.IsDir() {
			return "", nil, fmt.Errorf("--install-as %q: expected the path that the file will have", value)
		}
		return path, slices.Concat(args[:i], rest), nil
	}
	return "", args, nil
}

// cutOutputFlag separates -o from the flags of serve, which has no such flag.
func cutOutputFlag(args []string) (format string, rest []string) {
	for i, arg := range args {
		switch name, value, joined := strings.Cut(arg, "="); {
		case arg == "-ojson":
			return "json", slices.Concat(args[:i], args[i+1:])
		case name != "-o" && name != "--output":
		case joined:
			return value, slices.Concat(args[:i], args[i+1:])
		case i+1 < len(args):
			return args[i+1], slices.Concat(args[:i], args[i+2:])
		}
	}
	return "text", args
}
