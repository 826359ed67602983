package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/text/textfile"
)

const quotes = "\"'“”‘’"

// maxDataDirs bounds the data directories of a broker.
const maxDataDirs = 64

// Path unquotes a path and expands a leading ~ or $HOME.
func Path(s string) (string, error) {
	s = textfile.Unquote(s)
	if strings.TrimLeft(s, quotes) != s || strings.TrimRight(s, `"”`) != s {
		return "", fmt.Errorf("%q has an unmatched quote", s)
	}
	switch first, rest, _ := strings.Cut(s, "/"); {
	case first == "~" || first == "$HOME" || first == "${HOME}":
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("cannot expand %q: %w", s, err)
		}
		return filepath.Join(home, rest), nil
	case strings.HasPrefix(first, "~") || strings.HasPrefix(first, "$"):
		return "", fmt.Errorf("cannot expand %q; write the full path, or put ./ before a literal name", first)
	}
	return s, nil
}

// configDir stands for the folder of the configuration file, so that the folder can be moved.
const configDir = "$CONFIG_DIR/"

// expandConfigDir resolves configDir at the start of a setting's value in a file.
func expandConfigDir(name, value, file string) (string, error) {
	rest, ok := strings.CutPrefix(textfile.Unquote(value), configDir)
	if !ok {
		return value, nil
	}
	dir, err := filepath.Abs(filepath.Dir(file))
	if name == "data-dir" && strings.Contains(dir, ",") {
		return "", fmt.Errorf("data-dir: the path %q has a comma, which separates directories", dir)
	}
	return dir + string(filepath.Separator) + rest, err
}

// DataDir is Path for a data directory. Earlier versions took paths literally,
// so a literal name that already holds data wins.
func DataDir(s string) (string, error) { return dataDir(s, s) }

func dataDir(literal, unquoted string) (string, error) {
	if literal = strings.TrimSpace(literal); literal != "" && exists(literal+"/identity") {
		return literal, nil
	}
	return Path(strings.TrimSpace(unquoted))
}

// DataDirs parses a comma-separated list of data directories, quoted singly or as a whole.
func DataDirs(s string) (dirs []string, _ error) {
	literal, unquoted := strings.Split(s, ","), strings.Split(textfile.Unquote(s), ",")
	if len(literal) > maxDataDirs {
		return nil, fmt.Errorf("%d data directories; the limit is %d", len(literal), maxDataDirs)
	}
	for i := range literal {
		dir, err := dataDir(literal[i], unquoted[i])
		switch {
		case err != nil:
			return nil, err
		case dir == "":
			return nil, fmt.Errorf("%q names an empty path", s)
		case slices.Contains(dirs, dir):
			return nil, fmt.Errorf("%q names %s twice", s, dir)
		}
		dirs = append(dirs, dir)
	}
	return dirs, nil
}

// IsLiteral reports whether dir still has quotes or a ~ that Path would resolve.
func IsLiteral(dir string) bool {
	resolved, _ := Path(dir)
	return resolved != dir
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
