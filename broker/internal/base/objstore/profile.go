package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/teralog/teralog/internal/text/textfile"
)

// A profile is one section of AWS's shared files.
type profile struct {
	name   string
	values map[string]string // by lower-case key, with quotes and trailing comments
}

// loadProfile merges the credentials file and the config file; the first wins. The
// error is about a file that was left out, which matters only if nothing is found.
func loadProfile(getenv func(string) string) (p profile, unreadable error) {
	p = profile{cmp.Or(getenv("AWS_PROFILE"), "default"), map[string]string{}}
	for _, file := range [][2]string{{getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials"}, {getenv("AWS_CONFIG_FILE"), "~/.aws/config"}} {
		name := cmp.Or(file[:]...)
		if rest, ok := strings.CutPrefix(name, "~/"); ok {
			name = filepath.Join(cmp.Or(getenv("HOME"), "/"), rest)
		}
		if err := p.read(name); file[0] != "" || !errors.Is(err, fs.ErrNotExist) {
			unreadable = cmp.Or(unreadable, err)
		}
		if p.get("aws_access_key_id") != "" { // a key and its token come from one file
			break
		}
	}
	return p, unreadable
}

var comment = regexp.MustCompile(`(^|\s)[#;].*`)

func withoutComment(s string) string { return strings.TrimSpace(comment.ReplaceAllString(s, "")) }

func (p profile) get(key string) string { return textfile.Unquote(withoutComment(p.values[key])) }

// read adds the values that p does not have yet.
func (p *profile) read(file string) error {
	text, err := textfile.Read(file)
	if err != nil {
		return err
	}
	lines, err := textfile.Lines(text)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	section, values := "", map[string]string{}
	for _, line := range lines {
		if bare := withoutComment(line); strings.HasPrefix(bare, "[") {
			section = strings.TrimSpace(strings.TrimPrefix(strings.Trim(bare, "[] \t"), "profile "))
		} else if i := strings.IndexAny(line, "=:"); i > 0 && section == p.name {
			values[strings.ToLower(strings.TrimSpace(line[:i]))] = strings.TrimSpace(line[i+1:])
		}
	}
	maps.Copy(values, p.values)
	p.values = values
	return nil
}
