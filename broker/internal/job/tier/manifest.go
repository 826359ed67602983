package tier

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A partition's remote data is a tree: manifest, pages, data objects, blocks.
type kind uint8

const (
	kindList   kind = iota + 1 // a manifest or a page
	kindObject                 // the index of a data object
	kindBlock                  // whole batches, read by one request
)

// A ref locates one element of the tree and summarizes the records under it.
type ref struct {
	kind      kind
	key       string
	pos, size int64  // within the object
	crc       uint32 // of those bytes; blocks rely on the CRCs of their batches

	base, end          wire.Offset
	bytes              int64 // of the batches
	maxTime, maxAppend int64
}

func (r ref) time(c storage.Clock) int64 {
	if c == storage.AppendTime {
		return r.maxAppend
	}
	return r.maxTime
}

// extend adds the summary of the records that follow r's.
func (r *ref) extend(next ref) {
	if r.bytes == 0 {
		r.base, r.maxTime, r.maxAppend = next.base, math.MinInt64, math.MinInt64
	}
	r.end, r.bytes = next.end, r.bytes+next.bytes
	r.maxTime, r.maxAppend = max(r.maxTime, next.maxTime), max(r.maxAppend, next.maxAppend)
}

func summarize(b wire.Batch) ref {
	r := ref{base: b.BaseOffset(), end: b.NextOffset(), bytes: int64(len(b)), maxTime: b.MaxTime(), maxAppend: b.AppendTime()}
	if b.Count() == 0 || b.Control() {
		r.maxTime = math.MinInt64
	} else if b.AppendTimeType() {
		r.maxTime = r.maxAppend
	}
	return r
}

func (r ref) append(b []byte) []byte {
	b = wire.Append32(wire.AppendString(wire.Append8(b, r.kind), r.key), r.crc)
	return appendVarints(b, r.pos, r.size, int64(r.base), int64(r.end), r.bytes, r.maxTime, r.maxAppend)
}

func appendVarints(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = wire.AppendVarint(b, v)
	}
	return b
}

// maxRefBytes bounds what one request reads into memory.
const maxRefBytes = 64 << 20

func readRef(in *wire.Reader) ref {
	r := ref{kind: kind(in.U8()), key: in.String(), crc: in.U32(), pos: in.Varint(), size: in.Varint(),
		base: wire.Offset(in.Varint()), end: wire.Offset(in.Varint()), bytes: in.Varint(), maxTime: in.Varint(), maxAppend: in.Varint()}
	if r.kind > kindBlock || r.pos < 0 || r.size < 0 || r.size > maxRefBytes || r.key != "" && !dataKey.MatchString(r.key) {
		in.Failf("reference to %d bytes at %d of %q", r.size, r.pos, r.key)
	}
	return r
}

// A node is a manifest, a page, or the index of a data object.
//
//	| "TLt" 1 | count | children | count | for each aborted: producer, first, last | likewise the open ones, if any |
type node struct {
	children []ref             // ascending
	aborted  []wire.AbortedTxn // of an index: all that overlap the object; of a manifest: those that putAborts ended
	open     []wire.AbortedTxn // of a manifest: transactions whose markers are not uploaded yet; Last is unset

	producers []byte // of a manifest from getManifest: the producer state at its end
}

const nodeMagic = "TLt\x01"

// encode returns n's bytes, and the ref to them at pos of the object key.
func (n *node) encode(k kind, key string, pos int64) ([]byte, ref) {
	r := ref{kind: k, key: key, pos: pos}
	b := wire.AppendCount([]byte(nodeMagic), len(n.children))
	for _, child := range n.children {
		b = child.append(b)
		r.extend(child)
	}
	if b = appendTxns(b, n.aborted); len(n.open) > 0 {
		b = appendTxns(b, n.open)
	}
	r.size, r.crc = int64(len(b)), crc32.ChecksumIEEE(b)
	return b, r
}

func decodeNode(b []byte, r ref) (*node, error) {
	n, in := new(node), wire.NewReader(b)
	if crc32.ChecksumIEEE(b) != r.crc || string(in.Raw(len(nodeMagic))) != nodeMagic {
		in.Failf("the CRC does not match")
	}
	for range in.Count(13) {
		n.children = append(n.children, readRef(in))
	}
	if n.aborted = readTxns(in); in.Left() > 0 {
		n.open = readTxns(in)
	}
	if err := in.Finish(); err != nil {
		return nil, fmt.Errorf("%s: %w", r.key, err)
	}
	return n, nil
}

// get reads the bytes of r from the store.
func (t *Tier) get(r ref) ([]byte, error) {
	b := make([]byte, r.size)
	return b, t.getInto(r, b)
}

func (t *Tier) getInto(r ref, b []byte) error {
	if t.Store == nil {
		return ErrNoStore
	}
	t.count.gets.Add(1)
	err := t.Store.Get(t.ctx, r.key, r.pos, b)
	if err == nil {
		t.count.downloaded.Add(r.size)
	}
	return err
}

// getNode reads a node from the store. The zero ref is an empty one.
func (t *Tier) getNode(r ref) (*node, error) {
	if r.key == "" {
		return new(node), nil
	}
	b, err := t.get(r)
	if err != nil {
		return nil, err
	}
	return decodeNode(b, r)
}

// appendProducers appends the trailer of a manifest's object. It lies beyond the manifest's
// ref, so readers do not load it.
//
//	| length u32 | CRC u32 | snapshot of a storage.ProducerReplay |
func appendProducers(b, snapshot []byte) []byte {
	if len(snapshot) == 0 {
		return b
	}
	b = wire.Append32(b, uint32(len(snapshot)))
	return append(wire.Append32(b, crc32.ChecksumIEEE(snapshot)), snapshot...)
}

// getManifest is getNode with the producers, if the manifest has them. Their damage is
// reported and does not stop the uploads, which rebuild the state.
func (a *archiver) getManifest(r ref) (*node, error) {
	root, err := a.getNode(r)
	if err != nil || r.key == "" {
		return root, err
	}
	const headerBytes = 8
	// The byte before the trailer makes an encrypted object prove where it ends.
	header, err := a.get(ref{key: r.key, pos: r.size - 1, size: 1 + headerBytes})
	if errors.Is(err, objstore.ErrMissing) {
		return root, nil
	}
	in := wire.NewReader(header[1:])
	var snapshot []byte
	if err == nil {
		snapshot, err = a.get(ref{key: r.key, pos: r.size + headerBytes, size: min(max(int64(in.U32()), 1), maxRefBytes)})
	}
	switch {
	case err != nil && !unreadable(err):
		return nil, err
	case err != nil || in.U32() != crc32.ChecksumIEEE(snapshot):
		a.fail(a.id, fmt.Errorf("the producer state in %s: %w", r.key, cmp.Or(err, wire.ErrCorrupt)))
	default:
		root.producers = snapshot
	}
	return root, nil
}
