package erasure

import (
	"strings"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// finishParts closes the parts that all parties have checked, on the controller.
func (s *Service) finishParts(co *task.Coro) (again bool) {
	if !s.isController() {
		return false
	}
	ops, more := finishOps(s.Node.Image())
	_ = s.Put(co, ops) // a later pass finds the same
	return more
}

// absentBrokers returns those that are down. One may have the log of a replica that was moved away,
// and would use that again if the replica were moved back before it returns.
func absentBrokers(image *coord.Image) (nodes []wire.NodeID) {
	for _, b := range image.Brokers() {
		if b.Fenced && b.Epoch != 0 && !b.Witness() {
			nodes = append(nodes, b.Node)
		}
	}
	return nodes
}

func checkedByAllBrokers(image *coord.Image, x erased.Progress) bool {
	for _, b := range image.Brokers() {
		if b.Epoch != 0 && !b.Witness() && x.Of(erased.Broker(b.Node)).Stage < erased.Checked {
			return false
		}
	}
	return true
}

// finishOps returns one command's worth of them. A part's operations are never split.
func finishOps(image *coord.Image) (ops []coord.Op, more bool) {
	add := func(some ...coord.Op) bool {
		if more = len(erased.Fitting(append(ops, some...))) < len(ops)+len(some); !more {
			ops = append(ops, some...)
		}
		return !more
	}
	allPresent := len(absentBrokers(image)) == 0
	for p := range erased.Open(image, "") {
		switch x := erased.ProgressOf(image, p); {
		case x.State == nil && !image.Deleted(p.Partition.Topic) && !tier.HasObjects(image, p.Partition.Topic) && checkedByAllBrokers(image, x): // its files and objects are gone
			if !add(erased.FinishOps(image, p, nil)...) {
				return ops, true
			}
		case x.State != nil && !add(x.RecheckOps()...):
			return ops, true
		case x.Complete() && allPresent && !add(erased.FinishOps(image, p, x.State.Replicas)...):
			return ops, true
		}
	}
	for item := range image.Items(erased.ConfirmationsTable, "") { // one may arrive after its part is finished
		part := item.Key[:strings.LastIndexByte(item.Key, '/')]
		if _, open := image.Get(erased.OpenTable, part); !open && !add(coord.Op{Table: erased.ConfirmationsTable, Key: item.Key, Delete: true}) {
			break
		}
	}
	return ops, more
}
