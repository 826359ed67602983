package client

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/teralog/teralog/wire"
)

// A Login names a user and the file with its password, for programs that take
// them from flags or the environment.
type Login struct {
	User, PasswordFile string
	Mechanism          string // empty: SCRAM-SHA-256
}

// LoginFromEnv reads TERALOG_USER, TERALOG_PASSWORD_FILE and TERALOG_MECHANISM.
func LoginFromEnv() Login {
	return Login{os.Getenv("TERALOG_USER"), os.Getenv("TERALOG_PASSWORD_FILE"), os.Getenv("TERALOG_MECHANISM")}
}

// Credentials reads the password. It returns nil if l names no user and no file.
func (l Login) Credentials() (*wire.Credentials, error) {
	switch {
	case l.User == "" && l.PasswordFile == "":
		return nil, nil
	case l.User == "" || l.PasswordFile == "":
		return nil, errors.New("a login needs both a user (TERALOG_USER) and a password file (TERALOG_PASSWORD_FILE)")
	}
	password, err := ReadPasswordFile(l.PasswordFile)
	if err != nil {
		return nil, err
	}
	return &wire.Credentials{User: wire.Unquote(strings.TrimSpace(l.User)), Password: password, Mechanism: wire.Mechanism(strings.ToUpper(l.Mechanism))}, nil
}

// ReadPasswordFile returns the one line of a file; see wire.ParsePasswordFile.
func ReadPasswordFile(path string) (string, error) {
	path = wire.Unquote(path)
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(path, "~/") {
		path = filepath.Join(home, path[2:])
	}
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("password file: %w", err)
	}
	defer f.Close()
	text, readErr := io.ReadAll(io.LimitReader(f, 64<<10))
	password, err := wire.ParsePasswordFile(text)
	if err = cmp.Or(readErr, err); err != nil {
		return "", fmt.Errorf("password file %s: %w", path, err)
	}
	return password, nil
}
