package storekeys

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// table has an empty item for each registered key, and one with
// the ids in the key file of each broker that has one.
const (
	table      = "store.keys"
	keyPrefix  = "key/"
	nodePrefix = "node/"
)

func nodeItem(node wire.NodeID) string { return fmt.Sprint(nodePrefix, node) }

// published returns the keys of a broker, the current one first.
func published(image *coord.Image, node wire.NodeID) (ids []objstore.KeyID) {
	item, _ := image.Get(table, nodeItem(node))
	for r := wire.NewReader(item.Value); r.Left() >= 8; {
		ids = append(ids, objstore.KeyID(r.U64()))
	}
	return ids
}

func registered(image *coord.Image) (ids []objstore.KeyID) {
	for item := range image.Items(table, keyPrefix) {
		if id, err := strconv.ParseUint(item.Key[len(keyPrefix):], 16, 64); err == nil {
			ids = append(ids, objstore.KeyID(id))
		}
	}
	return ids
}

// publication returns what the metadata lacks about a broker that has these keys.
func publication(image *coord.Image, node wire.NodeID, ids []objstore.KeyID) (ops []coord.Op) {
	known := registered(image)
	var value []byte
	for _, id := range ids {
		value = wire.Append64(value, id)
		if !slices.Contains(known, id) {
			ops = append(ops, coord.Op{Table: table, Key: keyPrefix + id.String()})
		}
	}
	if !slices.Equal(published(image, node), ids) {
		ops = append(ops, coord.Op{Table: table, Key: nodeItem(node), Value: value, Delete: len(ids) == 0})
	}
	return ops
}

// holders says how the brokers of a cluster stand to one key.
type holders struct {
	encrypting, having, lacking []wire.NodeID
}

func holdersOf(image *coord.Image, id objstore.KeyID) (h holders) {
	for _, b := range image.Brokers() {
		switch slices.Index(published(image, b.Node), id) {
		case -1:
			h.lacking = append(h.lacking, b.Node)
		case 0:
			h.encrypting = append(h.encrypting, b.Node)
			fallthrough
		default:
			h.having = append(h.having, b.Node)
		}
	}
	return h
}

// incomplete returns the registered keys that some broker lacks.
func incomplete(image *coord.Image) []objstore.KeyID {
	return slices.DeleteFunc(registered(image), func(id objstore.KeyID) bool { return len(holdersOf(image, id).lacking) == 0 })
}

// CheckWrite returns why a broker with these keys may store no object and no secret, or nil.
func CheckWrite(image *coord.Image, keys *objstore.Keyring) error {
	if keys.Current() != 0 {
		return nil
	}
	for range image.Items(table, keyPrefix) {
		return wire.Errorf(wire.CodeStoreKey, "the cluster encrypts what it stores, and this broker has no store-key-file")
	}
	return nil
}
