package statefile

import (
	"fmt"

	"github.com/teralog/teralog/wire"
)

// An Identity names the owner of a data directory. Apart from the lock it is the
// first file written there.
type Identity struct {
	Node      wire.NodeID
	Cluster   wire.UUID
	Directory wire.UUID
}

// Encode returns | node i32 | cluster 16 | directory 16 |.
func (i Identity) Encode() []byte {
	b := wire.Append32(nil, i.Node)
	b = append(b, i.Cluster[:]...)
	return append(b, i.Directory[:]...)
}

// DecodeIdentity reverses Identity.Encode.
func DecodeIdentity(b []byte) (Identity, error) {
	r := wire.NewReader(b)
	i := Identity{Node: wire.NodeID(r.I32()), Cluster: r.UUID(), Directory: r.UUID()}
	return i, r.Finish()
}

// EncodeSiblings encodes the ids of all directories that a node has used. Its
// first directory keeps them, because an empty directory alone does not show
// whether it is new or the mount point of a missing disk.
//
//	| count u16 | id 16 | id 16 | …
func EncodeSiblings(ids []wire.UUID) []byte {
	b := wire.Append16(nil, uint16(len(ids)))
	for _, id := range ids {
		b = append(b, id[:]...)
	}
	return b
}

// DecodeSiblings reverses EncodeSiblings.
func DecodeSiblings(b []byte) ([]wire.UUID, error) {
	r := wire.NewReader(b)
	n := int(r.U16())
	if len(b) != 2+16*n {
		return nil, fmt.Errorf("%w: %d bytes for %d ids", wire.ErrCorrupt, len(b), n)
	}
	ids := make([]wire.UUID, n)
	for i := range ids {
		ids[i] = r.UUID()
	}
	return ids, r.Finish()
}
