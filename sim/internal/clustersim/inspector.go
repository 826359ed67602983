package clustersim

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// An inspector reads the replicas' logs directly, for the checks.
type inspector struct {
	c *cluster
	// inspecting says that a check is reading a disk, which no shortage may fail.
	inspecting bool
}

// readLog returns the committed batches on the leader's disk. The cluster must
// have settled.
func (ins *inspector) readLog(id wire.PartitionID) []wire.Batch {
	return ins.readReplica(ins.c.image.Partition(id).Leader, id)
}

func (ins *inspector) readReplica(n wire.NodeID, id wire.PartitionID) []wire.Batch {
	ins.inspecting = true
	batches, err := readView(ins.c.node(n).view(id))
	ins.inspecting = false
	if err != nil {
		ins.c.Violate("read %s on node %d: %v", ins.c.name(id), n, err)
	}
	return batches
}

// truncating reports whether readers must wait for the view that follows v.
func (ins *inspector) truncating(v *repl.View) bool {
	ins.inspecting = true
	defer func() { ins.inspecting = false }()
	r, err := v.Log.Find(v.Committed-1, v.Committed, 1)
	if err == nil && r.Len > 0 {
		r.Done()
	}
	return wire.CodeOf(err) == wire.CodeOffsetNotAvailable
}

// splitBatches splits and verifies what a broker has sent.
func (ins *inspector) splitBatches(data []byte) []wire.Batch {
	batches, err := appendBatches(nil, data)
	if err != nil {
		ins.c.Violate("damaged batch: %v", err)
	}
	return batches
}

// scrub reads all logs of the broker with corrupted segments, which tells it of the
// damage, and names one that is not repaired.
func (ins *inspector) scrub() (damaged string) {
	c := ins.c
	if c.faults.rotten == nil || c.faults.rotten.diskFaulty {
		return ""
	}
	for id := range c.partitions {
		if v := c.faults.rotten.view(id); v != nil {
			if _, err := readView(v); err != nil {
				damaged = fmt.Sprintf("%s is not repaired on node %d: %v", c.name(id), c.faults.rotten.id, err)
			}
		}
	}
	return damaged
}

// intact reports whether a node's replica has no damage, known to it or not.
func (ins *inspector) intact(n wire.NodeID, v *repl.View) bool {
	var err error
	if ins.c.node(n) == ins.c.faults.rotten {
		_, err = readView(v)
	}
	return err == nil && len(v.Log.Damage()) == 0
}

// appendCommitted appends the records of a fetch response from an offset on.
func (ins *inspector) appendCommitted(records []wire.Record, data []byte, aborted []wire.AbortedTxn, from wire.Offset) []wire.Record {
	for _, b := range ins.splitBatches(slices.Clone(data)) {
		if b.Control() || slices.ContainsFunc(aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
			continue
		}
		ins.c.expect(b.Records(new(wire.Decoder), func(record *wire.Record) error {
			if kept := *record; kept.Offset >= from {
				kept.Headers = slices.Clone(kept.Headers)
				records = append(records, kept)
			}
			return nil
		}))
	}
	return records
}
