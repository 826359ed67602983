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

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/internal/exitcode"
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
  teralog config check teralog.conf --listen 0.0.0.0:7400 -o json

Exits with 0 if a broker would accept it, otherwise 78. Certificates are checked
too, except systemd credentials. A running broker shows its configuration at
/config on its --http address.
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
	c, err := readServe(append([]string{"--config", args[1]}, args[2:]...), os.Environ())
	if err == nil && c.keyFiles().Available() {
		_, err = openCerts(c)
	}
	if err == nil && c.keyFiles().Reaches(c.StoreKeyFile) {
		err = c.loadStoreKeys(new(objstore.Keyring), nil)
	}
	if err != nil {
		return err
	}
	for _, w := range c.warnings() {
		fmt.Fprintln(notes, "warning:", w)
	}
	if format == "text" {
		return writeSettings(out, c.InForce())
	}
	settings := map[string]any{}
	for _, s := range c.InForce() {
		settings[s.Name] = map[string]string{"value": s.Value, "source": s.From}
	}
	return json.NewEncoder(out).Encode(map[string]any{"settings": settings, "warnings": append([]string{}, c.warnings()...)})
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
