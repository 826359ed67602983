package erased

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Stage is what a party has confirmed of a part; see the package's documentation.
type Stage uint8

// The stages.
const (
	Unseen Stage = iota
	Compacted
	Cleaned
	Checked
)

// A Party holds records of a partition.
type Party string

// Store is the party of a tiered topic's objects. It begins once every replica has checked. Cleaned says that
// no reader gets the records from it, and Checked that the objects which had them are deleted.
const Store Party = "store"

// Replica returns the party of a node's replica. One in another directory is another party.
func Replica(state *coord.Partition, node wire.NodeID) Party {
	var dir wire.UUID
	if i := slices.Index(state.Replicas, node); i >= 0 {
		dir = state.Dirs[i]
	}
	return Party(fmt.Sprintf("%d-%x", node, dir[:4]))
}

// Broker returns the party of a node for a partition that has been deleted. It confirms only Checked, once it has named its quarantined files.
func Broker(node wire.NodeID) Party { return Party(fmt.Sprint(node)) }

// A Confirmation is a party's progress with an open part.
//
//	| stage u8 | trouble |
type Confirmation struct {
	Stage   Stage
	Trouble string // why the party's last attempt at the next stage has failed
}

// Progress reads the confirmations of an open part.
type Progress struct {
	image *coord.Image
	key   string
	first Stage
	Topic *coord.Topic     // nil if it is deleted
	State *coord.Partition // likewise
}

// ProgressOf returns that of an open part.
func ProgressOf(image *coord.Image, p Part) Progress {
	x := Progress{image: image, key: p.Key(), Topic: image.TopicByID(p.Partition.Topic), State: image.Partition(p.Partition)}
	if p.CompactTo == 0 {
		x.first = Compacted
	}
	return x
}

// Of returns the confirmation of a party.
func (x Progress) Of(party Party) Confirmation {
	item, found := x.image.Get(ConfirmationsTable, x.key+"/"+string(party))
	if !found {
		return Confirmation{Stage: x.first}
	}
	return Confirmation{Stage(item.Value[0]), string(item.Value[1:])}
}

// Replicas returns the lowest stage among the partition's replicas.
func (x Progress) Replicas() Stage {
	lowest := Checked
	for _, node := range x.State.Replicas {
		lowest = min(lowest, x.Of(Replica(x.State, node)).Stage)
	}
	return lowest
}

// Held reports whether a hold keeps the part's records.
func (x Progress) Held() bool { return x.Topic != nil && x.Topic.Config.Held() }

// Next returns the stage that a replica may work on now, or false.
func (x Progress) Next(node wire.NodeID) (Stage, bool) {
	if x.State == nil || x.Held() || !slices.Contains(x.State.Replicas, node) {
		return 0, false
	}
	own := x.Of(Replica(x.State, node)).Stage
	return own + 1, own < Checked && x.Replicas() >= own
}

// AwaitsStore reports whether it is the object store's turn: no replica can upload the records again.
func (x Progress) AwaitsStore() bool {
	return x.State != nil && x.Topic.Config.Tiered && !x.Held() && x.Replicas() == Checked && x.Of(Store).Stage < Checked
}

// Unreadable reports whether at most objects that are no longer in use have the part's records.
func (x Progress) Unreadable() bool {
	return x.State != nil && x.Topic.Config.Tiered && x.Replicas() == Checked && x.Of(Store).Stage >= Cleaned
}

// Complete reports whether every party has checked the part.
func (x Progress) Complete() bool {
	return x.State != nil && x.Replicas() == Checked && (!x.Topic.Config.Tiered || x.Of(Store).Stage == Checked)
}

// ConfirmOps stores a party's confirmation if it has changed.
func (x Progress) ConfirmOps(party Party, c Confirmation) []coord.Op {
	c.Trouble = fmt.Sprintf("%.300s", c.Trouble)
	if x.Of(party) == c {
		return nil
	}
	return []coord.Op{{Table: ConfirmationsTable, Key: x.key + "/" + string(party), Value: append([]byte{byte(c.Stage)}, c.Trouble...)}}
}

// ReopenOps takes back the confirmations that a replica disproves which has the records again. Any other may have copied them since.
func (x Progress) ReopenOps(node wire.NodeID) (ops []coord.Op) {
	for _, other := range x.State.Replicas {
		party, most := Replica(x.State, other), Cleaned
		if other == node {
			most = Compacted
		}
		ops = append(ops, x.ConfirmOps(party, Confirmation{Stage: min(x.Of(party).Stage, most)})...)
	}
	return append(ops, coord.Op{Table: ConfirmationsTable, Key: x.key + "/" + string(Store), Delete: true})
}

// RecheckOps takes back the checks that were made before a replica joined which may still have the records.
func (x Progress) RecheckOps() []coord.Op {
	checked := func(node wire.NodeID) bool { return x.Of(Replica(x.State, node)).Stage == Checked }
	if x.Replicas() >= Cleaned || !slices.ContainsFunc(x.State.Replicas, checked) {
		return nil
	}
	return x.ReopenOps(wire.NoNode)
}
