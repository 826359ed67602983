package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// A database is a directory with a file for each order. It stands in for a real one.
type database string

func (db database) path(name string) string { return filepath.Join(string(db), name) }

func (db database) state(order string) (string, error) {
	text, err := os.ReadFile(db.path(order))
	if errors.Is(err, fs.ErrNotExist) {
		return "new", nil
	}
	return string(text), err
}

func (db database) save(order, state string) error {
	draft := db.path(order + ".tmp")
	if err := os.WriteFile(draft, []byte(state), 0o644); err != nil {
		return err
	}
	return os.Rename(draft, db.path(order))
}

// countries returns those that have a carrier.
func (db database) countries() ([]string, error) {
	text, err := os.ReadFile(db.path("countries.txt"))
	return strings.Fields(string(text)), err
}
