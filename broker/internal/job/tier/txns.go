package tier

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/wire"
)

func appendTxns(b []byte, txns []wire.AbortedTxn) []byte {
	b = wire.AppendCount(b, len(txns))
	for _, t := range txns {
		b = appendVarints(b, int64(t.Producer), int64(t.First), int64(t.Last))
	}
	return b
}

func readTxns(in *wire.Reader) (txns []wire.AbortedTxn) {
	for range in.Count(3) {
		txns = append(txns, wire.AbortedTxn{Producer: wire.ProducerID(in.Varint()), First: wire.Offset(in.Varint()), Last: wire.Offset(in.Varint())})
	}
	return txns
}

// trackTxn updates a manifest's open transactions with the next uploaded batch.
func (n *node) trackTxn(b wire.Batch) {
	if !b.Transactional() || b.Count() == 0 {
		return
	}
	id, _, _ := b.Producer()
	switch i := slices.IndexFunc(n.open, func(t wire.AbortedTxn) bool { return t.Producer == id }); {
	case b.Control() && i >= 0:
		n.open = slices.Delete(n.open, i, i+1)
	case !b.Control() && i < 0:
		n.open = append(n.open, wire.AbortedTxn{Producer: id, First: b.BaseOffset()})
	}
}

// abortedIn returns the aborted transactions that overlap [from, to), which lies in
// the object of index.
func abortedIn(root, index *node, from, to wire.Offset) (txns []wire.AbortedTxn) {
	for _, t := range index.aborted {
		if t.First < to && t.Last >= from {
			txns = append(txns, t)
		}
	}
	for _, t := range root.aborted {
		same := func(known wire.AbortedTxn) bool { return known.Producer == t.Producer && known.Last >= t.First }
		if t.First < to && t.Last >= from && !slices.ContainsFunc(txns, same) {
			txns = append(txns, t)
		}
	}
	return txns
}

// abortOpen extends another cluster's pointer by an abort marker for each
// transaction that its uploads cut in two. Otherwise read_committed would return
// part of one, and a mirror would wait for its marker forever. The new objects lie
// next to that cluster's, under keys that a repeated restore writes again.
func (t *Tier) abortOpen(p pointer, partition int32) (pointer, error) {
	root, err := t.getNode(p.manifest)
	if err != nil || len(root.open) == 0 || p.start >= p.end {
		return p, err
	}
	dir := path.Dir(p.manifest.key)
	topic, err := strconv.ParseUint(path.Dir(dir[strings.LastIndex(dir, "-")+1:]), 10, 64)
	if err != nil {
		return p, fmt.Errorf("%s: %w key", p.manifest.key, wire.ErrCorrupt)
	}
	p.generation++
	key := func(base wire.Offset, suffix string) string {
		return t.encrypted(fmt.Sprintf("%s/%020d-%d-0-0%s", dir, base, p.generation, suffix))
	}
	id := wire.PartitionID{Topic: wire.TopicID(topic), Partition: partition}
	if p.end, err = t.putAborts(root, p, id, 0, key(p.end, ".log")); err != nil {
		return p, err
	}
	var data []byte
	data, p.manifest = root.encode(kindList, key(0, ".manifest"), 0)
	return p, t.Store.Put(t.ctx, p.manifest.key, bytes.NewReader(data))
}

// putAborts stores an object with an abort marker for each open transaction of root, which
// is p's manifest. It adds the object to root, and returns its end.
func (t *Tier) putAborts(root *node, p pointer, id wire.PartitionID, e wire.Epoch, key string) (wire.Offset, error) {
	var data []byte
	markers, time := ref{kind: kindBlock, key: key}, p.manifest.maxAppend
	for _, txn := range root.open {
		b := wire.Marker{Producer: txn.Producer}.Batch(id, time)
		b.Stamp(p.end, e, time, false)
		markers.extend(summarize(b))
		txn.Last = p.end
		data, root.aborted, p.end = append(data, b...), append(root.aborted, txn), b.NextOffset()
	}
	markers.size = markers.bytes
	index, object := (&node{children: []ref{markers}}).encode(kindObject, key, markers.size)
	root.children, root.open = append(root.children, object), nil
	return p.end, t.Store.Put(t.ctx, key, bytes.NewReader(append(data, index...)))
}
