package coord

import (
	"reflect"
	"slices"

	"github.com/teralog/teralog/wire"
)

// Reassign moves partitions to other brokers, all of them or none. A move adds
// the new replicas, waits until they are in sync, moves leadership if it must,
// and only then removes the old ones.
type Reassign struct {
	Request      wire.UUID // as in CreateTopic
	Moves        []Move
	ValidateOnly bool
	Automatic    bool // the cluster chose the replicas; see Partition.Displaced.
}

func (c Reassign) code(f *codec) Command {
	codeUUID(f, &c.Request)
	codeFields(f, reflect.ValueOf(&c.Moves).Elem())
	codeBool(f, &c.ValidateOnly)
	codeTrailingFlag(f, &c.Automatic)
	return c
}

// A Move gives a partition new replicas, in place of any move in progress, or
// moves one replica to another directory of its broker. With neither, it cancels
// the partition's moves.
type Move struct {
	ID       wire.PartitionID
	Replicas []wire.NodeID // the preferred leader first
	Dir      wire.UUID
}

func (c Reassign) requestID() wire.UUID { return c.Request }

func (c Reassign) decide(d *decision) error {
	if err := checkBatch(len(c.Moves)); err != nil {
		return err
	}
	byPartition := map[wire.PartitionID][]Move{}
	for _, m := range c.Moves {
		if err := d.checkMove(m); err != nil {
			return err
		}
		byPartition[m.ID] = append(byPartition[m.ID], m)
	}
	if !c.Automatic {
		d.noteChosenReplicas(c.Moves)
	}
	id := func(m Move) wire.PartitionID { return m.ID }
	err := eachListed(d, c.Moves, id, func(x *transition, _ Move) error {
		for _, m := range byPartition[x.id] {
			if err := x.move(m, c.Automatic); err != nil {
				return err
			}
		}
		return nil
	})
	if c.ValidateOnly {
		d.records = nil
	}
	return err
}

func (x *transition) move(m Move, automatic bool) error {
	switch leaving := filter(x.Replicas, x.d.leaving); {
	case len(m.Replicas) > 0 && automatic:
		return x.startOwnMove(m.Replicas)
	case len(m.Replicas) > 0:
		x.Displaced = x.Displaced && len(m.Replicas) == len(x.Assigned()) && containsAll(x.Assigned(), m.Replicas)
		return x.startMove(m.Replicas)
	case m.Dir != wire.UUID{}:
		return x.startDirMove(m.Dir)
	case len(leaving) > 0:
		return invalid("%s/%d is moving off node %d; cancel its decommission with `teralog node undrain %[3]d`", x.topic().Name, m.ID.Partition, leaving[0])
	case !x.canCancelMove():
		return invalid("the move of %s/%d cannot be cancelled now: fewer than min.insync.replicas of its original replicas are in sync, or in too few racks", x.topic().Name, m.ID.Partition)
	}
	x.Displaced = x.Displaced && len(x.Target) == 0 // or the move would start again
	x.cancelMove()
	x.dirMoves = nil
	return nil
}

func (d *decision) checkMove(m Move) error {
	t := d.image.TopicByID(m.ID.Topic)
	switch {
	case d.image.Partition(m.ID) == nil:
		_, err := d.image.Resolve(m.ID)
		return err
	case len(m.Replicas) == 0:
		return nil
	case m.Dir != wire.UUID{}:
		return invalid("a move names either replicas or a directory")
	case len(m.Replicas) > MaxReplicas || len(with(nil, m.Replicas...)) < len(m.Replicas):
		return invalid("the replicas of a partition are 1 to %d different nodes", MaxReplicas)
	case int64(len(m.Replicas)) < t.Config.MinISR:
		return invalid("%s has min.insync.replicas=%d, so a partition cannot have only %d replicas", t.Name, t.Config.MinISR, len(m.Replicas))
	}
	return d.reserveReplicas(t, without(m.Replicas, d.image.Partition(m.ID).Replicas...))
}

// reserveReplicas counts a new replica of t on each node, or says why one cannot take it.
func (d *decision) reserveReplicas(t *Topic, nodes []wire.NodeID) error {
	for _, node := range nodes {
		switch b, err := d.member(node); {
		case err != nil:
			return err
		case b.Leaving:
			return invalid("node %d is being decommissioned", node)
		case b.Witness():
			return invalid("node %d is a witness and holds no replicas", node)
		case !t.Allows(&b):
			return invalid("node %d is in pool %q, and topic %s belongs in pool %q", node, b.Pool, t.Name, t.Config.Pool)
		case !d.placement(t).reserve(node):
			return invalid("node %d has no capacity for another replica", node)
		}
	}
	return nil
}

func (x *transition) topic() *Topic { return x.d.image.TopicByID(x.id.Topic) }

func (x *transition) startMove(target []wire.NodeID) error {
	if err := x.d.image.checkSpan(x.t, target, wire.CodeInvalidRequest); err != nil {
		return err
	}
	if x.canCancelMove() {
		// Drop what a replaced move was adding and this one does not want.
		x.keepReplicas(without(x.Replicas, without(x.Adding, target...)...))
	}
	added := without(target, x.Replicas...)
	if len(x.Replicas)+len(added) > 2*MaxReplicas {
		return invalid("%s/%d must finish its current move first", x.topic().Name, x.id.Partition)
	}
	for _, node := range added {
		x.Replicas, x.Adding = with(x.Replicas, node), with(x.Adding, node)
		x.Dirs = append(slices.Clip(x.Dirs), x.d.placement(x.topic()).dir(node))
	}
	x.Target = target
	if x.t.MinRacks(&x.Partition) < x.t.MinRacks(x.old) { // the number of replicas caps it
		return x.checkLowering()
	}
	return nil
}

// canCancelMove reports whether the partition can do without the replicas that
// are being added.
func (x *transition) canCancelMove() bool {
	needed := with(with(x.ISR, x.ELR...), x.LastKnown...)
	return len(without(needed, x.Adding...)) == len(needed) || x.canCommit(filter(without(x.ISR, x.Adding...), x.healthy))
}

func (x *transition) cancelMove() {
	x.keepReplicas(without(x.Replicas, x.Adding...))
	x.Target = nil
}

// maybeCompleteMove removes the old replicas once the new ones are in sync, and
// the ISR stays as large as it was or holds the whole target.
func (x *transition) maybeCompleteMove() {
	if len(x.Target) == 0 {
		return
	}
	ready := filter(x.Target, func(n wire.NodeID) bool { return x.InSync(n) && x.healthy(n) })
	needed := max(x.minISR, min(len(x.Target), len(without(x.ISR, x.Adding...))))
	if len(ready) < needed || !containsAll(without(x.Replicas, x.Adding...), without(x.Target, ready...)) {
		return
	}
	if !x.d.image.Spans(ready, x.t.minRacksOf(len(x.Target))) {
		return
	}
	if !slices.Contains(x.Target, x.Leader) && x.drains() {
		x.handOver(x.best(ready))
		return
	}
	x.keepReplicas(x.Target)
	x.Target, x.Adding = nil, nil
	x.handOver(x.best(x.ISR))
}

// keepReplicas reorders the replicas and removes those that are not listed.
func (x *transition) keepReplicas(nodes []wire.NodeID) {
	for _, node := range without(x.Replicas, nodes...) {
		x.discard(node)
		x.Adding = without(x.Adding, node)
	}
	dirs := make([]wire.UUID, len(nodes))
	for n, node := range nodes {
		dirs[n], _ = x.Dir(node)
	}
	x.Replicas, x.Dirs = nodes, dirs
}

// discard gives up the files of node's replica.
func (x *transition) discard(node wire.NodeID) {
	x.leave(node, true)
	x.endDirMove(node)
	x.ELR, x.LastKnown = without(x.ELR, node), without(x.LastKnown, node)
	x.resetProgress()
}

// replaceLostDirs gives a new directory to each replica whose broker runs
// without the old one. The replica starts empty there.
func (x *transition) replaceLostDirs() {
	for n, node := range x.Replicas {
		if b, dir := x.replica(node); dir != nil || !b.Active() {
			continue
		}
		dir := x.d.placement(x.topic()).dir(node)
		if dir == (wire.UUID{}) {
			continue
		}
		if x.Dirs[n] != (wire.UUID{}) {
			x.discard(node)
		}
		x.Dirs = slices.Clone(x.Dirs)
		x.Dirs[n] = dir
	}
}
