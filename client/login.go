package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/teralog/teralog/internal/auth/bearer"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// A Login names a user and the file with its password, for programs that take
// them from flags or the environment.
type Login struct {
	User, PasswordFile string
	Mechanism          string // empty: SCRAM-SHA-256
	TokenFile          string // instead of the others; see TokenFile
}

// LoginFromEnv reads TERALOG_USER, TERALOG_PASSWORD_FILE, TERALOG_MECHANISM and TERALOG_TOKEN_FILE.
func LoginFromEnv() Login {
	return Login{os.Getenv("TERALOG_USER"), os.Getenv("TERALOG_PASSWORD_FILE"), os.Getenv("TERALOG_MECHANISM"), os.Getenv("TERALOG_TOKEN_FILE")}
}

// Credentials reads the password. It returns nil if l names no user and no file.
func (l Login) Credentials() (*wire.Credentials, error) {
	switch {
	case l.TokenFile != "" && l.User+l.PasswordFile != "":
		return nil, errors.New("a login takes either a token file (TERALOG_TOKEN_FILE) or a user and a password file")
	case l.TokenFile != "":
		tokens := TokenFile(l.TokenFile)
		if _, err := tokens.Token(context.Background()); err != nil {
			return nil, err
		}
		return &wire.Credentials{Tokens: tokens}, nil
	case l.User == "" && l.PasswordFile == "":
		return nil, nil
	case l.User == "" || l.PasswordFile == "":
		return nil, errors.New("a login needs both a user (TERALOG_USER) and a password file (TERALOG_PASSWORD_FILE)")
	}
	password, err := ReadPasswordFile(l.PasswordFile)
	if err != nil {
		return nil, err
	}
	return &wire.Credentials{User: textfile.Unquote(strings.TrimSpace(l.User)), Password: password, Mechanism: wire.Mechanism(strings.ToUpper(l.Mechanism))}, nil
}

// ReadPasswordFile returns the one line of a file; see wire.ParsePasswordFile.
func ReadPasswordFile(path string) (string, error) {
	return readSecret("password", path, wire.ParsePasswordFile)
}

// TokenFile returns a source that reads a file with one line for each login, so another
// program can replace the token there.
func TokenFile(path string) wire.TokenSource { return tokenFile(path) }

type tokenFile string

func (path tokenFile) Token(context.Context) (string, error) {
	return readSecret("token", string(path), parseTokenFile)
}

// parseTokenFile never quotes the text in its errors.
func parseTokenFile(text []byte) (string, error) {
	lines, err := textfile.Lines(text)
	if err != nil {
		return "", err
	}
	words := strings.Fields(strings.Join(lines, " "))
	if len(words) == 2 && strings.EqualFold(words[0], "Bearer") {
		words = words[1:]
	}
	if len(words) != 1 {
		return "", fmt.Errorf("expected one line with only the access token, found %d words", len(words))
	}
	token := textfile.Unquote(words[0]) // as jq prints it without -r
	return token, bearer.Check(token)
}

func readSecret(kind, path string, parse func([]byte) (string, error)) (string, error) {
	path = textfile.Unquote(path)
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(path, "~/") {
		path = filepath.Join(home, path[2:])
	}
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("%s file: %w", kind, err)
	}
	defer f.Close()
	text, readErr := io.ReadAll(io.LimitReader(f, 64<<10))
	secret, err := parse(text)
	if err = cmp.Or(readErr, err); err != nil {
		return "", fmt.Errorf("%s file %s: %w", kind, path, err)
	}
	return secret, nil
}
