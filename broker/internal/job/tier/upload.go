package tier

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// nextManifest drops expired objects, uploads one new one, and returns the edit
// that commits the result; nil if there is nothing to do.
func (a *archiver) nextManifest(v *repl.View, ptr pointer, keep retention, o storage.Options) (edit, error) {
	from, to := max(ptr.next(), v.Start), min(v.Stable, v.Log.ActiveBase())
	if a.Settled != nil && from < to {
		to = min(to, a.Settled(a.id))
	}
	expires := ptr.manifest.key != "" && keep.expires(ptr.oldest)
	if from >= to && !expires {
		return nil, nil
	}
	root, err := a.getManifest(ptr.manifest)
	if err != nil {
		return nil, err
	}
	next, list := ptr, root.children
	next.generation++
	if expires {
		if list, next.oldest, err = a.expire(list, &keep, next.generation); err != nil {
			return nil, err
		}
		next.start = keep.start
	}
	// Expiry is committed on its own every other time, so that it can free a full store.
	if a.expiredAlone = expires && !a.expiredAlone; from < to && !a.expiredAlone {
		if from > ptr.end {
			root.open = nil // their markers may have been trimmed
		}
		producers := storage.ReplayProducers(a.id, root.producers, o)
		object, err := a.putObject(v.Log, root, producers, from, to, next.generation)
		if err != nil {
			return nil, fmt.Errorf("upload from offset %d: %w", from, err)
		}
		root.producers = producers.Snapshot(object.end)
		if len(list) == 0 {
			next.oldest = object
		}
		if next.start >= next.end {
			next.start = from
		}
		list, next.end, next.epoch = append(list, object), object.end, v.Log.EpochBefore(object.end)
	}
	if next.oldest != ptr.oldest {
		next.oldest.key = ""
	}
	root.children = list
	if next.manifest, err = a.putManifest(root, next.generation); err != nil {
		return nil, err
	}
	if len(root.open) > 0 && next.end > ptr.end {
		a.unflushed = heldCommit{replacePointer(ptr, next), next.end}
		return a.unflushed.release(v), nil
	}
	return replacePointer(ptr, next), nil
}

// A heldCommit is an upload that ends inside a transaction, and waits for the local flush.
// Otherwise a power cut could leave the store ahead of the logs, and the continuation
// from there would abort a committed transaction.
type heldCommit struct {
	edit edit // nil: there is none
	end  wire.Offset
}

func (h *heldCommit) release(v *repl.View) (next edit) {
	if v.Flushed >= h.end {
		next, h.edit = h.edit, nil
	}
	return next
}

// replacePointer returns the edit that commits next, which was derived from ptr.
func replacePointer(ptr, next pointer) edit {
	return func(current *pointer) error {
		if current.generation != ptr.generation {
			return errOvertaken
		}
		next.start = max(next.start, current.start) // a trim may have come between
		*current = next
		return nil
	}
}

// putManifest stores a manifest, after moving its objects into a page if they fill one.
func (a *archiver) putManifest(root *node, generation int64) (ref, error) {
	list := root.children
	if len(list) == 0 {
		return ref{}, nil
	}
	if i := slices.IndexFunc(list, func(r ref) bool { return r.kind == kindObject }); i >= 0 && len(list)-i >= a.pageObjects {
		page, err := a.putPage(list[i:], generation)
		if err != nil {
			return ref{}, err
		}
		root.children = append(list[:i:i], page)
	}
	return a.putList(root, a.newKey(a.id, objectName{0, generation, a.epoch}, ".manifest"))
}

func (a *archiver) putPage(list []ref, generation int64) (ref, error) {
	return a.putList(&node{children: list}, a.newKey(a.id, objectName{list[0].base, generation, a.epoch}, ".page"))
}

func (a *archiver) putList(list *node, key string) (ref, error) {
	b, r := list.encode(kindList, key, 0)
	if err := a.Store.Put(a.ctx, key, bytes.NewReader(appendProducers(b, list.producers))); err != nil {
		return r, err
	}
	n, err := a.getNode(r)
	if err == nil {
		a.nodes.add(a.id, r, n) // or readers would wait for each new manifest
	}
	return r, err
}

// putObject uploads the batches from offset from on, as many as make one object.
// Put checks the checksum. Reading the index back also proves the object's length,
// and that this broker may read it. The open transactions of root are updated,
// and so are the producers.
func (a *archiver) putObject(v *storage.View, root *node, producers *storage.ProducerReplay,
	from, to wire.Offset, generation int64) (ref, error) {
	o := &objectReader{limits: a.limits, view: v, root: root, producers: producers, scanner: v.Scan(from, to),
		key: a.newKey(a.id, objectName{from, generation, a.epoch}, ".log"), keys: a.newObjectIndex(v.SealedBytes(0, v.End()))}
	if lost := a.lost.Load(); lost != nil && lost.From <= from && from < lost.To {
		for _, d := range v.Damage() { // a repair may have succeeded since
			if d.From <= from && from < d.To {
				o.addLost(from, min(lost.To, d.To, to), to)
				break
			}
		}
	}
	if err := a.Store.Put(a.ctx, o.key, &chunkReader{rest: o.lost, next: o.next}); err != nil {
		return ref{}, err
	}
	a.count.uploaded.Add(o.size)
	_, err := a.getNode(o.ref)
	if err == nil && o.keys != nil {
		err = a.putIndex(o.ref, o.keys)
	}
	return o.ref, err
}

// An objectReader streams a data object: verified batches, then their index.
type objectReader struct {
	limits
	view      *storage.View
	scanner   *storage.Scanner
	key       string
	root      *node
	producers *storage.ProducerReplay

	keys  *objectIndex
	index node
	size  int64  // of the batches so far
	lost  []byte // the block that addLost made
	ref   ref    // set with the index
}

// A chunkReader reads rest, and then what next returns, until that fails.
type chunkReader struct {
	rest []byte
	next func() ([]byte, error)
}

func (o *chunkReader) Read(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		if len(o.rest) == 0 {
			o.rest, err = o.next()
		}
		k := copy(p[n:], o.rest)
		o.rest, n = o.rest[k:], n+k
	}
	return n, err
}

func (o *objectReader) next() ([]byte, error) {
	if o.ref.key != "" {
		return nil, io.EOF
	}
	if o.size < o.objectBytes {
		b, err := o.scanner.Next()
		if err == nil {
			o.add(b)
			o.keys.add(b)
			o.root.trackTxn(b)
			o.producers.Add(b)
			return b, nil
		}
		if o.size == 0 { // otherwise the object ends here, and the next one meets the error
			return nil, fmt.Errorf("read the local log: %w", err)
		}
	}
	blocks := o.index.children
	o.index.aborted = o.view.Aborted(nil, blocks[0].base, blocks[len(blocks)-1].end)
	b, r := o.index.encode(kindObject, o.key, o.size)
	o.ref = r
	return b, nil
}

func (o *objectReader) add(b wire.Batch) {
	blocks := o.index.children
	if o.size == int64(len(o.lost)) || blocks[len(blocks)-1].size+int64(len(b)) > o.blockBytes {
		blocks = append(blocks, ref{kind: kindBlock, key: o.key, pos: o.size})
	}
	last := &blocks[len(blocks)-1]
	last.extend(summarize(b))
	last.size = last.bytes
	o.index.children, o.size = blocks, o.size+int64(len(b))
}

func lostBlock(from, to wire.Offset) []byte {
	return fmt.Appendf(nil, "offsets %d to %d were damaged on every replica\n", from, to-1)
}

// addLost begins the object with a block for the offsets in [from, to), which no
// replica has, and continues up to end. The block holds no batch, so readers get
// CORRUPT with that range, as they did from the local log. It takes the times of the
// next batch, so that a search by time does not pass over it.
func (o *objectReader) addLost(from, to, end wire.Offset) {
	r := ref{maxTime: math.MinInt64, maxAppend: o.view.LastAppendTime()}
	if b, err := o.view.Scan(to, o.view.End()).Next(); err == nil {
		r = summarize(b)
	}
	o.lost = lostBlock(from, to)
	o.size, o.scanner = int64(len(o.lost)), o.view.Scan(to, end)
	r.kind, r.key, r.base, r.end, r.size, r.bytes = kindBlock, o.key, from, to, o.size, o.size
	o.keys.addUnreadable(r)
	o.index.children, o.root.open = []ref{r}, nil // the markers may be among the lost records
}
