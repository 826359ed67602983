package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/text/spelling"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/units"
)

const (
	envPrefix    = "TERALOG_"
	maxFileBytes = 1 << 20
)

// otherEnv lists the variables, without envPrefix, that are not settings.
var otherEnv = []string{"CONFIG", "SERVERS", "PROFILE", "PROFILES", "USER", "PASSWORD_FILE", "MECHANISM",
	"TOKEN_FILE", "TOKEN_URL", "TOKEN_SCOPE",
	"CLIENT_TLS", "CLIENT_TLS_CA", "CLIENT_TLS_CERT", "CLIENT_TLS_KEY", "CLIENT_TLS_SERVER_NAME"}

// Env returns the environment variable of a setting.
func Env(name string) string { return envPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_")) }

// A Setting is one named value.
type Setting struct {
	Name   string
	Secret bool // accepted only from a file, and never shown in errors
	Bool   bool // the flag may be given without a value
	Raw    bool // Set receives the value with its quotes
	// Repeated allows several lines or flags. Set receives all that its source has given so far,
	// as Entries reads them, so a later source replaces the entries of an earlier one.
	Repeated bool
	// Set parses and stores a value. source names the line, variable or flag.
	Set func(value, source string) error
}

func (s Setting) apply(value, source string) error {
	if !s.Raw {
		value = textfile.Unquote(value)
	}
	err := s.Set(value, source)
	if err != nil && s.Secret {
		return errors.New("invalid value (not shown because it is secret)")
	}
	return err
}

// applyExposed applies a value that other processes may see.
func (s Setting) applyExposed(value, source string) error {
	if s.Secret {
		return fmt.Errorf("%s: secrets are accepted only in the configuration file", source)
	}
	if err := s.apply(value, source); err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	return nil
}

// A Loader applies sources to its settings. Later sources override earlier ones.
type Loader []Setting

func (l Loader) names() (names []string) {
	for _, s := range l {
		names = append(names, s.Name)
	}
	return names
}

func (l Loader) repeated(name string) bool {
	return slices.ContainsFunc(l, func(s Setting) bool { return s.Name == name && s.Repeated })
}

// Set sets one setting by name.
func (l Loader) Set(name, value, source string) error {
	names := l.names()
	i := slices.Index(names, name)
	if i < 0 {
		if near := spelling.Nearest(strings.ToLower(name), names); near != "" {
			return fmt.Errorf("unknown setting %q; did you mean %q?", name, near)
		}
		return fmt.Errorf("unknown setting %.60q; teralog serve --help lists the settings", name)
	}
	if err := l[i].apply(value, source); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// Read applies lines of the form key = value, up to the first invalid one.
func (l Loader) Read(file string, r io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(r, maxFileBytes+1))
	if err != nil {
		return err
	}
	if len(text) > maxFileBytes {
		return fmt.Errorf("%s is larger than %s", file, units.FormatSize(maxFileBytes))
	}
	lines, err := textfile.Lines(text)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	seen, entries := map[string]int{}, map[string][]Entry{}
	for i, line := range lines {
		if line = stripComment(line); line == "" {
			continue
		}
		source := fmt.Sprintf("%s:%d", file, i+1)
		name, value, err := splitLine(line)
		switch {
		case err != nil:
		case l.repeated(name):
			var added []Entry
			added, err = fileEntries(value, file)
			entries[name] = append(entries[name], added...)
			value = JoinEntries(entries[name])
		case seen[name] != 0:
			err = fmt.Errorf("%s is set twice, first in line %d", name, seen[name])
		default:
			value, err = expandConfigDir(name, value, file)
		}
		if err == nil {
			err = l.Set(name, value, source)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", source, err)
		}
		seen[name] = i + 1
	}
	return nil
}

func splitLine(line string) (name, value string, _ error) {
	name, value, ok := strings.Cut(line, "=")
	if !ok { // the rest of the line may be a secret
		return "", "", fmt.Errorf("%.60q is not of the form key = value", strings.Fields(line)[0])
	}
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	if err := textfile.CheckUTF8([]byte(line)); err != nil && !exists(value) { // an existing path may be in any encoding
		return "", "", err
	}
	return name, value, nil
}

// quotedValue matches a line up to the end of a quoted value.
var quotedValue = regexp.MustCompile(`^[^#=]*=(\s*("[^"]*"|'[^']*'|“[^”]*”),?)+`)

// stripComment removes surrounding space and a comment, which begins with an
// unquoted # at the start of the line or after a space.
func stripComment(line string) string {
	for i := len(quotedValue.FindString(line)); i < len(line); i++ {
		if before, _ := utf8.DecodeLastRuneInString(line[:i]); line[i] == '#' && (i == 0 || unicode.IsSpace(before)) {
			line = line[:i]
		}
	}
	return strings.TrimSpace(line)
}

// Quote returns value in a form that Read maps back to it.
func Quote(value string) string {
	if stripComment(value) != value {
		return `"` + value + `"`
	}
	return value
}

// ReadFile applies the file at path.
func (l Loader) ReadFile(path string) error { return l.readAs(path, path) }

func (l Loader) readAs(path, name string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return l.Read(name, f)
}

// ReadEnv applies environment variables. An unknown one with our prefix is an
// error only if it looks like a typo, because orchestrators derive variables
// from service names.
func (l Loader) ReadEnv(environ []string) error {
	var known []string
	for _, s := range l {
		known = append(known, strings.TrimPrefix(Env(s.Name), envPrefix))
	}
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		short, ours := strings.CutPrefix(name, envPrefix)
		if !ours || slices.Contains(otherEnv, short) {
			continue
		}
		if i := slices.Index(known, short); i >= 0 {
			if err := l[i].applyExposed(strings.TrimSpace(value), name); err != nil {
				return err
			}
		} else if near := spelling.Nearest(short, slices.Concat(otherEnv, known)); near != "" {
			return fmt.Errorf("%s is not a setting; did you mean %s%s?", name, envPrefix, near)
		}
	}
	return nil
}

// ParseFlags returns the values of the flags in args by name. Besides the
// settings it accepts --config. The error may be flag.ErrHelp.
func (l Loader) ParseFlags(args []string) (map[string]string, error) {
	set, values := flagset.NewUnlisted(""), map[string]string{}
	for _, name := range append(l.names(), "config") {
		set.Func(name, "", func(v string) error {
			switch earlier, twice := values[name]; {
			case l.repeated(name):
				v = earlier + entrySeparator + textfile.Unquote(v)
			case twice:
				return errors.New("the flag is given twice")
			}
			values[name] = v
			return nil
		})
	}
	// Booleans take a separate value too, which package flag does not support.
	args = slices.Clone(args)
	for i, arg := range args {
		bare := i+1 == len(args) || strings.HasPrefix(args[i+1], "-")
		if bare && slices.ContainsFunc(l, func(s Setting) bool { return s.Bool && arg == "--"+s.Name }) {
			args[i] += "=true"
		}
	}
	rest, err := set.Apply(args)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("unexpected argument %q", rest[0])
	}
	return values, err
}

// Load applies the configuration file, if flags or environ name one, then the
// environment, then the flags.
func (l Loader) Load(flags map[string]string, environ []string) error {
	return l.LoadAs("", flags, environ)
}

// LoadAs is Load for a file that is read as if it had another path, unless that is empty.
func (l Loader) LoadAs(installed string, flags map[string]string, environ []string) error {
	path := flags["config"]
	for _, variable := range environ {
		if named, ok := strings.CutPrefix(variable, Env("config")+"="); ok && path == "" {
			path = named
		}
	}
	path, err := Path(path)
	if err == nil && path != "" {
		err = l.readAs(path, cmp.Or(installed, path))
	}
	if err == nil {
		err = l.ReadEnv(environ)
	}
	for _, s := range l {
		if value, ok := flags[s.Name]; ok && err == nil {
			err = s.applyExposed(value, "--"+s.Name)
		}
	}
	return err
}
