package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/teralog/teralog/wire"
)

type credentials struct{ id, secret, token string }

// loadCredentials is called for each request, so a rotated file applies at once.
func loadCredentials(getenv func(string) string) (credentials, error) {
	get := func(name string) string { return strings.TrimSpace(getenv(name)) }
	c := credentials{get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY"), get("AWS_SESSION_TOKEN")}
	switch {
	case c.id != "" && c.secret != "":
		return c, nil
	case c.id != "" || c.secret != "":
		return c, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
	}
	name := cmp.Or(get("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials")
	if rest, ok := strings.CutPrefix(name, "~/"); ok {
		name = filepath.Join(cmp.Or(get("HOME"), "/"), rest)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return c, fmt.Errorf("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE: %w", err)
	}
	if c, err = parseCredentials(text, cmp.Or(get("AWS_PROFILE"), "default")); err != nil {
		return c, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

var comment = regexp.MustCompile(`(^|\s)[#;].*`)

// parseCredentials reads one profile of a shared credentials file.
func parseCredentials(text []byte, profile string) (c credentials, err error) {
	lines, err := wire.TextLines(text)
	if err != nil {
		return c, err
	}
	fields := map[string]*string{"aws_access_key_id": &c.id, "aws_secret_access_key": &c.secret, "aws_session_token": &c.token}
	section := ""
	for _, line := range lines {
		line = strings.TrimSpace(comment.ReplaceAllString(line, ""))
		if strings.HasPrefix(line, "[") {
			section = strings.TrimPrefix(strings.Trim(line, "[] \t"), "profile ")
		} else if i := strings.IndexAny(line, "=:"); i > 0 && section == profile {
			if field := fields[strings.ToLower(strings.TrimSpace(line[:i]))]; field != nil {
				*field = wire.Unquote(strings.TrimSpace(line[i+1:]))
			}
		}
	}
	if c.id == "" || c.secret == "" {
		return c, fmt.Errorf("section [%s] must set aws_access_key_id and aws_secret_access_key", profile)
	}
	return c, nil
}
