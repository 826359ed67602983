package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

type order struct {
	state  string
	events []string // all that it has received
}

// A database is a directory with a file for each order. It stands in for a real one.
type database string

func (db database) path(name string) string { return filepath.Join(string(db), name) }

func (db database) load(id string) (order, error) {
	text, err := os.ReadFile(db.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return order{state: "new"}, nil
	}
	lines := strings.Split(string(text), "\n")
	return order{state: lines[0], events: lines[1:]}, err
}

func (db database) save(id string, o order) error {
	draft := db.path(id + ".tmp")
	if err := os.WriteFile(draft, []byte(o.state+"\n"+strings.Join(o.events, "\n")), 0o644); err != nil {
		return err
	}
	return os.Rename(draft, db.path(id))
}

// countries returns the countries that have a carrier.
func (db database) countries() ([]string, error) {
	text, err := os.ReadFile(db.path("countries.txt"))
	return strings.Fields(string(text)), err
}
