package tier

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// An erasurePass removes the records of the parts that awaited the store when it began. It stores
// nothing: a new leader begins again, and finds less to rewrite.
type erasurePass struct {
	parts      []erased.Part
	purgeTo    wire.Offset        // the trimmed records below go too
	end        wire.Offset        // no record from here on goes
	generation int64              // of the pointer when the pass began
	rest       wire.ErasedRecords // those that the tree may still hold

	stage    erasureStage
	next     time.Duration // no step before
	versions objstore.VersionSweep
	notes    []coord.Op
}

type erasureStage uint8

const (
	rewritingObjects erasureStage = iota
	deletingObjects
	deletingVersions
	confirming
)

func newErasurePass(parts []erased.Part, ptr pointer) *erasurePass {
	e := &erasurePass{parts: parts, generation: ptr.generation, rest: erased.RecordsOf(parts)}
	for _, p := range parts {
		e.purgeTo = max(e.purgeTo, p.PurgeTo)
	}
	if e.end = e.purgeTo; len(e.rest) > 0 {
		e.end = max(e.end, e.rest[len(e.rest)-1].Offset+1)
	}
	return e
}

// awaitingStore filters parts in place.
func awaitingStore(image *coord.Image, parts []erased.Part) []erased.Part {
	return slices.DeleteFunc(parts, func(p erased.Part) bool {
		_, open := image.Get(erased.OpenTable, p.Key())
		return !open || !erased.ProgressOf(image, p).AwaitsStore()
	})
}

// erase takes the next step of an erasure, and returns what to commit, if anything. A failure does
// not hold up the uploads. A hold ends the leader's epoch, and so fails a commit that it overtakes.
func (a *archiver) erase(image *coord.Image, ptr pointer, now mem.Now) edit {
	if a.erasing != nil {
		a.erasing.parts = awaitingStore(image, a.erasing.parts)
	}
	if a.erasing == nil || len(a.erasing.parts) == 0 {
		parts := awaitingStore(image, a.erasures.of(a.id))
		if len(parts) == 0 {
			a.erasing = nil
			return nil
		}
		a.erasing = newErasurePass(parts, ptr)
	}
	if now.Mono < a.erasing.next {
		return nil
	}
	next, err := a.continueErasure(a.erasing, ptr, now)
	if err != nil {
		a.erasing.next = now.Mono + purgeRetry
		a.reportErasureTrouble(err)
	}
	return next
}

func (a *archiver) continueErasure(e *erasurePass, ptr pointer, now mem.Now) (edit, error) {
	switch {
	case ptr.generation == e.generation:
		// An earlier upload may still be committed, and no sweep may delete it, until the generation changes.
		next := ptr
		next.generation++
		return replacePointer(ptr, next), nil
	case ptr.manifest.key != "" && ptr.oldest.end <= ptr.start: // whole objects expire first
	case e.stage == rewritingObjects && (len(e.rest) > 0 || ptr.holdsRecordsBelow(min(e.purgeTo, ptr.start))):
		return a.eraseFromObject(e, ptr)
	case e.stage == rewritingObjects:
		cleanedAt, cleaned := a.erasures.cleanedSince(e.parts)
		if !cleaned {
			e.next, cleanedAt = now.Mono+evictEvery, now.Mono
			a.confirm(e.parts, nil, func(erased.Stage) erased.Confirmation { return erased.Confirmation{Stage: erased.Cleaned} })
		}
		// An earlier leader's upload may still arrive. Only one that began before the tree was clean can have the records.
		if a.epoch > 0 && now.Mono < min(a.began, cleanedAt)+lateWrites {
			break
		}
		a.sweeping.due, a.sweeping.full, e.stage = true, true, deletingObjects
	case e.stage == deletingObjects && a.sweeping.failed:
		return nil, *a.failure.Load()
	case e.stage == deletingObjects && a.sweeping.due:
	case e.stage < confirming:
		e.stage = deletingVersions
		return nil, a.eraseVersions(e, ptr)
	default:
		e.next = now.Mono + time.Second // the metadata shows whether it has to be repeated
		a.confirm(e.parts, e.notes, func(erased.Stage) erased.Confirmation { return erased.Confirmation{Stage: erased.Checked} })
	}
	return nil, nil
}

// eraseFromObject rewrites the next object if it holds any of the records. The pass
// moves on only when it finds none in the committed one.
func (a *archiver) eraseFromObject(e *erasurePass, ptr pointer) (next edit, _ error) {
	at, start := ptr.oldest.base, ptr.start
	trims := ptr.holdsRecordsBelow(min(e.purgeTo, ptr.start))
	if !trims {
		at, start = e.rest[0].Offset, 0
	}
	object, err := (&referenceCheck{Tier: a.Tier, root: ptr.manifest}).find(at, "")
	if err != nil {
		return nil, err
	}
	if object.key == "" { // the others are not uploaded yet
		e.rest = nil
		return nil, nil
	}
	if origin := a.origin(a.id, object); origin != "" {
		e.note(fmt.Sprintf("data/%s/%d/", origin, a.id.Partition), "the objects of the cluster from which the topic was restored, which this one never changes",
			func(p erased.Part) bool {
				return p.PurgeTo > object.base || len(p.Records().Within(object.base, object.end)) > 0
			})
	}
	found, moved, err := a.findErased(object, e.rest)
	if err != nil {
		return nil, err
	}
	if found || trims {
		moved += 2 * object.bytes
		next, err = a.rewriteObject(ptr, object, start, e.rest)
	} else {
		e.rest = e.rest.Within(object.end, e.end)
	}
	wait := a.PurgeCharge(a.p.Dir(), moved)
	if e.next = a.Now().Mono + wait; wait == 0 {
		a.task.Wake()
	}
	return next, err
}

// findErased downloads only the blocks that have the offsets of the records. Damage there is an error, since it may hide one.
func (a *archiver) findErased(object ref, records wire.ErasedRecords) (found bool, downloaded int64, _ error) {
	index, err := a.getNode(object)
	if err != nil {
		return false, 0, err
	}
	for _, block := range index.children {
		if len(records.Within(block.base, block.end)) == 0 {
			continue
		}
		data, err := a.get(block)
		if downloaded += block.size; err == nil && !bytes.Equal(data, lostBlock(block.base, block.end)) {
			_, found, err = thinBlock(&block, data, 0, records)
		}
		if found || err != nil {
			return found, downloaded, err
		}
	}
	return false, downloaded, nil
}

// eraseVersions follows the deletion of the objects. A key tells only where its object begins.
func (a *archiver) eraseVersions(e *erasurePass, ptr pointer) error {
	tree, all := referenceCheck{Tier: a.Tier, root: ptr.manifest}, func(erased.Part) bool { return true }
	err := tree.deleteUnusedVersions(a.dataPrefix(a.id), ptr.generation, &e.versions, func(key string) bool {
		name, _ := parseKey(key)
		return hasSuffix(owningKey(key), ".log") && name.base < e.end
	})
	switch {
	case err != nil && !errors.Is(err, objstore.ErrRetained):
		return err
	case err != nil:
		e.note("old versions under "+a.dataPrefix(a.id), objstore.ErrRetained.Error(), all)
		if e.versions.Paused() {
			return nil
		}
	}
	quarantine := a.quarantinePrefix(ptr.topic, a.id)
	for _, err := range a.Store.List(a.ctx, quarantine) {
		if err != nil {
			return err
		}
		e.note(quarantine, "objects that a failback has set aside, which only an operator deletes", all)
		break
	}
	e.stage, e.next = confirming, a.Now().Mono+2*evictEvery
	return nil
}

// note names a place where records remain, in the receipts of the selected parts.
func (e *erasurePass) note(subject, detail string, selected func(erased.Part) bool) {
	for _, p := range e.parts {
		op := erased.NoteOp(p.Erasure, wire.ErasureStatement{State: wire.ErasureRemains, Subject: subject, Detail: p.Topic + ": " + detail})
		if !slices.ContainsFunc(e.notes, func(known coord.Op) bool { return known.Key == op.Key }) && selected(p) {
			e.notes = append(e.notes, op)
		}
	}
}

func (a *archiver) reportErasureTrouble(err error) {
	a.confirm(awaitingStore(a.Image(), a.erasures.of(a.id)), nil, func(reached erased.Stage) erased.Confirmation {
		return erased.Confirmation{Stage: reached, Trouble: err.Error()}
	})
}

// confirm submits as much as one command holds, the notes first. next gets the stage that is stored for a part.
func (a *archiver) confirm(parts []erased.Part, notes []coord.Op, next func(erased.Stage) erased.Confirmation) {
	image := a.Image()
	ops := slices.DeleteFunc(slices.Clone(notes), func(op coord.Op) bool {
		_, stored := image.Get(op.Table, op.Key)
		return stored
	})
	for _, p := range parts {
		x := erased.ProgressOf(image, p)
		ops = append(ops, x.ConfirmOps(erased.Store, next(x.Of(erased.Store).Stage))...)
	}
	if len(ops) > 0 {
		a.Submit(coord.Put{Ops: erased.Fitting(ops), Fence: a.id, FenceEpoch: a.epoch}, func(coord.Result, error) {})
	}
}
