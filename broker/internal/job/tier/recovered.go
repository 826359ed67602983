package tier

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// generationGap puts a recovered cluster's heads ahead of the old quorum's metadata, so
	// that leaders elected there neither upload nor delete; see checkHead.
	generationGap = 1 << 32
	// maxCatchUpOps bounds the requests to the store before some partitions get a leader.
	maxCatchUpOps = 128
	// changeRetry is how long the other topics go first after a topic's missed change has failed.
	changeRetry = 5 * time.Second
)

// errUndecided says that a partition's surviving replicas have yet to report their logs.
var errUndecided = errors.New("the surviving logs are not known yet")

// An archiveCheck is an item of coord.ArchiveCheckTable.
type archiveCheck struct {
	id    wire.PartitionID
	since wire.Offset // heads from before this metadata version are not followed
	epoch wire.Epoch  // the leader epoch in the recovered metadata; 0: unknown
}

func readCheck(item coord.Item) (c archiveCheck) {
	fmt.Sscanf(item.Key, "%d-%d", &c.id.Topic, &c.id.Partition) // else it names no partition
	in := wire.NewReader(item.Value)
	c.since = wire.Offset(in.I64())
	c.epoch = wire.Epoch(in.I32())
	return c
}

func awaitsCatchUp(image *coord.Image) bool {
	for range image.Items(coord.ArchiveCheckTable, "") {
		return true
	}
	return false
}

// catchUp brings topics and pointers up to date with the store after a recovery of the quorum,
// which lets their partitions elect a leader; see coord.ArchiveCheckTable.
func (j *janitor) catchUp() (failure error) {
	if j.submitting.Load() {
		return nil
	}
	var put coord.Put
	image, now := j.tier.Image(), j.tier.Now().Mono
	held := map[wire.TopicID]bool{}
	for item := range image.Items(coord.ArchiveCheckTable, "") {
		c := readCheck(item)
		if until, ok := j.postponed.Load(c.id.Topic); held[c.id.Topic] || ok && now < until.(time.Duration) {
			continue
		}
		change, err := j.examine(image, c)
		if change != nil {
			j.submit(change, c.id)
			return failure
		}
		held[c.id.Topic] = err != nil
		if topic := image.TopicByID(c.id.Topic); err == nil && topic != nil && topic.Config.Tiered {
			var op coord.Op
			if op, err = j.tier.recoveredPointer(image, c); err == nil {
				put.Ops = append(put.Ops, op)
			}
		}
		if err == errUndecided {
			continue
		}
		if failure = cmp.Or(err, failure); unreadable(err) || err == ErrNoStore || errors.Is(err, wire.CodeStoreKey) {
			continue // other partitions may succeed
		} else if err != nil {
			break
		}
		// The version makes all of it fail after an unclean election.
		put.Ops = append(put.Ops, coord.Op{Table: coord.ArchiveCheckTable, Key: item.Key, Delete: true, Expect: item.Version})
		if len(put.Ops) >= maxCatchUpOps {
			break
		}
	}
	if len(put.Ops) > 0 {
		j.submit(put, wire.PartitionID{})
	}
	return failure
}

// submit sends a command of catchUp. If the controller refuses it for good, the topic of id stays as it is.
func (j *janitor) submit(c coord.Command, id wire.PartitionID) {
	j.submitting.Store(true)
	j.tier.Submit(c, func(_ coord.Result, err error) {
		if code := wire.CodeOf(err); err != nil && !code.Retriable() && code != wire.CodeConflict {
			j.examined.Store(id.Topic, true)
			j.tier.fail(id, fmt.Errorf("apply what the recovered metadata has missed: %w", err))
		}
		ofTopic := id.Topic != 0
		if err != nil && ofTopic {
			j.postponed.Store(id.Topic, j.tier.Now().Mono+changeRetry)
		}
		if j.submitting.Store(false); err == nil || ofTopic {
			j.task.Wake()
		}
	})
}

// recoveredPointer claims a partition, and returns the write of the pointer from which it continues.
func (t *Tier) recoveredPointer(image *coord.Image, c archiveCheck) (coord.Op, error) {
	op := Unchanged(image, c.id)
	if t.Store == nil {
		return op, ErrNoStore
	}
	ptr, _ := lookup(image, c.id)
	op.Value, op.Delete = ptr.encode(), op.Expect == coord.Absent // the first pointer is the leader's to write
	ptr.topic = image.TopicByID(c.id.Topic).Name
	_, restores := image.Imported(c.id.Topic)
	if err := t.fence(ptr.topic, c.id, restores).Claim(t.ctx); err != nil || ptr.adopted() {
		return op, err // adopted: the local log has other records at the store's later offsets
	}
	newest, err := t.newestHead(ptr.topic, c.id)
	if err != nil {
		return op, err
	}
	if newest.Key != "" {
		h, err := t.getHeadAfter(ptr, newest)
		if err != nil {
			return op, err
		}
		switch abandoned, err := c.abandoned(image, h); {
		case err != nil:
			return op, err
		case !abandoned:
			if ptr, err = t.laterPointer(ptr, h); err != nil {
				return op, err
			}
			op.Delete = false
		case h.generation <= ptr.generation:
		case h.manifest.key != "": // the store must stay ahead; see checkHead
			return op, nil
		default: // all of its records have expired, so uploads can resume
			ptr.start, ptr.generation = ptr.next(), h.generation
			ptr.manifest, ptr.oldest = ref{}, ref{}
			op.Delete = false
		}
	}
	ptr.generation += generationGap
	op.Value = ptr.encode()
	return op, nil
}

// abandoned reports whether a head stems from a history that the cluster had left before
// the recovery, as when data directories were put back. Following it would replace newer records.
//
// Metadata that has merely missed a head knows no leader after the head's. Its last entries may be
// uncommitted, though, so a surviving log must show that a later leader has written.
func (c archiveCheck) abandoned(image *coord.Image, h head) (bool, error) {
	ptr, _ := lookup(image, c.id)
	manifest, _ := parseKey(h.manifest.key)
	writer := max(manifest.epoch, h.epoch)
	ahead := h.generation > ptr.generation || h.start > ptr.start
	switch {
	case h.version < c.since:
		return true, nil
	case !ahead || c.epoch <= writer || h.end == 0 || mem.Mutant("recovery follows an abandoned store"):
		return false, nil
	}
	epoch, ok := image.SurvivingEpoch(c.id)
	if !ok {
		return false, errUndecided
	}
	return epoch > writer, nil
}

// laterPointer returns a head's pointer, unless ptr follows it.
func (t *Tier) laterPointer(ptr pointer, h head) (pointer, error) {
	ptr.start = max(ptr.start, h.start)
	if h.generation < ptr.generation {
		// If the old quorum never committed ptr, its next leader deleted the manifest first.
		if _, err := t.getNode(ptr.manifest); !errors.Is(err, objstore.ErrMissing) {
			return ptr, err
		}
	}
	h.start = ptr.start
	return h.pointer, nil
}
