package cut

import (
	"unique"

	"github.com/teralog/teralog/wire"
)

// A delta leads from the caller's parts to those of a cut.
type delta struct {
	kept    []byte // see Response
	changed [][]byte
	hashes  []Hash // of the kept parts, then of the changed ones
}

// newDelta takes a cut as parts, and those of have for which kept has a 1. kept may be nil.
func newDelta(have []Hash, kept []byte, parts [][]byte) delta {
	d := delta{kept: make([]byte, len(have)), hashes: make([]Hash, 0, max(len(have), len(parts)))}
	copy(d.kept, kept)
	index := make(map[Hash]int, min(len(have), len(parts)))
	for i, h := range have {
		if d.kept[i] == 0 {
			index[h] = i
		}
	}
	var added []Hash
	for _, p := range parts {
		h := HashOf(p)
		if i, ok := index[h]; ok {
			d.kept[i] = 1
		} else {
			d.changed, added = append(d.changed, p), append(added, h)
		}
	}
	for i, h := range have {
		if d.kept[i] == 1 {
			d.hashes = append(d.hashes, h)
		}
	}
	d.hashes = append(d.hashes, added...)
	return d
}

// splitHashes ignores an incomplete one at the end.
func splitHashes(b []byte) []Hash {
	all := make([]Hash, len(b)/len(Hash{}))
	for i := range all {
		all[i] = Hash(b[i*len(Hash{}):])
	}
	return all
}

// A sender says where one of a session's parts came from. The zero value marks a part that is never reused.
type sender struct {
	node  wire.NodeID
	size  int32                 // with PartOverhead
	group unique.Handle[string] // empty for ends
}

// A reuse spares the driver the ends and offsets that have not changed. In the last round it offers each
// leader the hashes of what that sent for the session, and the leader responds as to Request.Have. Parts
// of delays always travel, since their rights and their audit depend on the topic. The zero value offers nothing.
type reuse struct {
	old     *session
	offered map[wire.NodeID][]int32 // indexes in old
	kept    []byte                  // for each part of old
	size    int                     // of the kept parts
	sent    map[Hash]sender
}

// newReuse offers no part of a group that the caller may no longer see.
func newReuse(old *session, visible func(group string) bool) reuse {
	r := reuse{old: old, offered: map[wire.NodeID][]int32{}, kept: make([]byte, len(old.hashes))}
	for i, from := range old.senders {
		if from != (sender{}) && (from.group.Value() == "" || visible(from.group.Value())) {
			r.offered[from.node] = append(r.offered[from.node], int32(i))
		}
	}
	return r
}

// offer returns the data of the last order to a leader.
func (r *reuse) offer(node wire.NodeID) []byte {
	hashes := make([]byte, 0, len(r.offered[node])*len(Hash{}))
	for _, i := range r.offered[node] {
		hashes = append(hashes, r.old.hashes[i][:]...)
	}
	return hashes
}

// received takes a leader's response.
func (r *reuse) received(node wire.NodeID, kept []byte, parts [][]byte) {
	for n, i := range r.offered[node] {
		if n < len(kept) && kept[n] == 1 {
			r.kept[i] = 1
			r.size += int(r.old.senders[i].size)
		}
	}
	if r.sent == nil {
		r.sent = map[Hash]sender{}
	}
	for _, p := range parts {
		if h := readHeading(wire.NewReader(p)); h.Kind == EndsPart || h.Kind == GroupPart {
			r.sent[HashOf(p)] = sender{node, int32(len(p) + PartOverhead), unique.Make(h.Name)}
		}
	}
}

// senders returns one for each of d.hashes.
func (r *reuse) senders(d delta) []sender {
	all := make([]sender, 0, len(d.hashes))
	for i := range r.kept {
		if r.kept[i] == 1 {
			all = append(all, r.old.senders[i])
		} else if d.kept[i] == 1 {
			all = append(all, r.sent[r.old.hashes[i]])
		}
	}
	for _, h := range d.hashes[len(all):] {
		all = append(all, r.sent[h])
	}
	return all
}
