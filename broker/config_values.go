package broker

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// This file binds parsers to the fields of Config, for the table in config_keys.go.

func key(name, doc string, set func(*Config, string) error, get func(*Config) string) Key {
	return Key{Name: name, Doc: doc, set: set, get: get}
}

func bind[T any](name, doc string, field func(*Config) *T, parse func(string) (T, error), format func(T) string) Key {
	return key(name, doc, func(c *Config, s string) error {
		v, err := parse(s)
		if err == nil {
			*field(c) = v
		}
		return err
	}, func(c *Config) string { return format(*field(c)) })
}

// keepQuotes makes k leave unquoting to its parser.
func keepQuotes(k Key) Key {
	k.raw = true
	return k
}

// repeatable lets k be given in several lines or flags.
func repeatable(k Key) Key {
	k.repeated = true
	return k
}

func verbatim(s string) string { return s }

func joinList[T any](items []T) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, fmt.Sprint(item))
	}
	return strings.Join(texts, ",")
}

func text(name, doc string, field func(*Config) *string) Key {
	return bind(name, doc, field, func(s string) (string, error) { return s, nil }, verbatim)
}

func filePath(name, doc string, field func(*Config) *string) Key {
	return bind(name, doc, field, config.Path, verbatim)
}

func optionalAddr(name, doc string, field func(*Config) *string) Key {
	return bind(name, doc, field, config.Addr, verbatim)
}

func choice(name, doc string, field func(*Config) *string, choices ...string) Key {
	return bind(name, doc, field, func(s string) (string, error) { return config.Choice(s, choices...) }, verbatim)
}

func toggle(name, doc string, field func(*Config) *bool) Key {
	k := bind(name, doc, field, config.Bool, strconv.FormatBool)
	k.boolean = true
	return k
}

func count(name, doc string, low, high int, field func(*Config) *int) Key {
	return bind(name, doc, field, func(s string) (int, error) { return config.Count(s, low, high) }, strconv.Itoa)
}

func size(name, doc string, low, high int64, field func(*Config) *int64) Key {
	return bind(name, doc, field, func(s string) (int64, error) { return config.Size(s, low, high) }, units.FormatSize)
}

func duration(name, doc string, low time.Duration, field func(*Config) *time.Duration) Key {
	return bind(name, doc, field, func(s string) (time.Duration, error) { return config.Duration(s, low) }, units.FormatDuration)
}

func parseUUIDs(s string) (ids []wire.UUID, _ error) {
	for _, item := range config.List(s) {
		id, err := wire.ParseUUID(item)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func setNode(c *Config, s string) error {
	n, err := strconv.ParseInt(s, 10, 32)
	if err != nil || n < 1 {
		return fmt.Errorf("%q is not a node number; use a whole number from 1 to %d", s, math.MaxInt32)
	}
	c.Node = wire.NodeID(n)
	return nil
}

// setPeers reads "1@host:port,2@host:port".
func setPeers(c *Config, s string) error {
	var peers []PeerAddr
	for _, one := range config.List(s) {
		node, addr, ok := strings.Cut(one, "@")
		n, err := strconv.ParseInt(node, 10, 32)
		if err == nil {
			_, _, err = net.SplitHostPort(addr)
		}
		if !ok || err != nil || n < 1 {
			return fmt.Errorf("%q does not name nodes; write them like 1@10.0.0.1:7401,2@10.0.0.2:7401", s)
		}
		peers = append(peers, PeerAddr{wire.NodeID(n), addr})
	}
	slices.SortFunc(peers, func(a, b PeerAddr) int { return cmp.Compare(a.Node, b.Node) })
	for i := range peers {
		if i > 0 && peers[i].Node == peers[i-1].Node {
			return fmt.Errorf("%q names node %d twice", s, peers[i].Node)
		}
	}
	if len(peers) > raft.MaxMembers {
		return fmt.Errorf("%d nodes; at most %d can be voters", len(peers), raft.MaxMembers)
	}
	c.Peers = peers
	return nil
}

func joinPeers(peers []PeerAddr) string { return joinList(peers) }
