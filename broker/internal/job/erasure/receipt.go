package erasure

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxListed bounds the erasures of a listing, and the statements of a receipt.
const maxListed = 10_000

// List returns the receipt of one erasure, or a summary of the newest.
func (s *Service) List(_ *admission.Caller, req *wire.ErasureRequest, reply func(wire.Message, error)) {
	s.withCurrent(reply, func(image *coord.Image) (wire.Message, error) {
		resp := new(wire.ErasureResponse)
		if req.ID != "" {
			if h, found := erased.Find(image, req.ID); found {
				resp.Erasures = append(resp.Erasures, s.Receipt(image, h))
			}
			return resp, nil
		}
		all := slices.Collect(image.Items(erased.HeadersTable, ""))
		for _, item := range slices.Backward(all[max(len(all)-maxListed, 0):]) {
			e := s.Receipt(image, erased.HeaderOf(item))
			e.Statements = nil
			resp.Erasures = append(resp.Erasures, e)
		}
		return resp, nil
	})
}

// Receipt returns an erasure with its statements, the most pressing first.
func (s *Service) Receipt(image *coord.Image, h erased.Header) wire.Erasure {
	e := wire.Erasure{ID: h.ID, User: h.User, Reference: h.Reference, Created: h.Created, Topics: h.Topics, Copies: h.Cancelled}
	byPartition := map[wire.PartitionID][]erased.Part{}
	for p := range erased.Parts(image, h.ID) {
		byPartition[p.Partition] = append(byPartition[p.Partition], p)
		switch {
		case p.Older: // nor does the source count what its compaction removes
		case slices.Contains(h.Topics, p.Topic):
			e.Records += int64(p.Stored)
		default:
			e.Copies += int64(p.Stored)
		}
	}
	held := false
	for _, id := range slices.SortedFunc(maps.Keys(byPartition), comparePartitions) {
		statement := partitionStatement(image, byPartition[id])
		e.Statements, held = append(e.Statements, statement), held || statement.State == wire.ErasureHeld
	}
	e.Statements = slices.Concat(e.Statements, searchStatements(h, held), erased.Notes(image, h.ID))
	for _, report := range s.Reporters {
		e.Statements = append(e.Statements, report(image, h)...)
	}
	slices.SortStableFunc(e.Statements, func(a, b wire.ErasureStatement) int { return cmp.Compare(b.State, a.State) })
	e.State, e.Statements = e.Statements[0].State, e.Statements[:min(len(e.Statements), maxListed)]
	return e
}

// partitionStatement sums up the parts of one partition. The open ones come first.
func partitionStatement(image *coord.Image, parts []erased.Part) wire.ErasureStatement {
	first, records := parts[0], 0
	for _, p := range parts {
		if !p.Older {
			records += p.Stored
		}
	}
	statement := func(state wire.ErasureState, format string, args ...any) wire.ErasureStatement {
		detail := fmt.Sprintf("%d records; ", records) + fmt.Sprintf(format, args...)
		return wire.ErasureStatement{State: state, Subject: fmt.Sprintf("%s/%d", first.Topic, first.Partition.Partition), Detail: detail}
	}
	t := image.TopicByID(first.Partition.Topic)
	switch {
	case first.Partition == erased.NoPartition:
		return wire.ErasureStatement{State: wire.ErasureUnconfirmed, Subject: "quarantined files", Detail: "waits for every broker to name its own"}
	case first.Finished && len(first.Nodes) == 0:
		return statement(wire.ErasureConfirmed, "the topic has been deleted")
	case first.Finished && first.InStore:
		return statement(wire.ErasureConfirmed, "confirmed by nodes %v and the object store", first.Nodes)
	case first.Finished:
		return statement(wire.ErasureConfirmed, "confirmed by nodes %v", first.Nodes)
	case t == nil:
		return statement(wire.ErasureUnconfirmed, "the topic is being deleted")
	case t.Config.Held():
		return statement(wire.ErasureHeld, "the topic is on hold; the erasure continues when that ends")
	}
	var waits []string
	for _, p := range parts {
		if !p.Finished {
			waits = append(waits, awaited(image, erased.ProgressOf(image, p))...)
		}
	}
	slices.Sort(waits)
	return statement(wire.ErasureUnconfirmed, "waits for %s", cmp.Or(strings.Join(slices.Compact(waits), ", "), "the controller"))
}

// awaited names the parties whose turn it is.
func awaited(image *coord.Image, x erased.Progress) (all []string) {
	add := func(name string, c erased.Confirmation) {
		if c.Trouble != "" {
			name += " (" + c.Trouble + ")"
		}
		all = append(all, name)
	}
	for _, node := range x.State.Replicas {
		if _, isTurn := x.Next(node); isTurn {
			c := x.Of(erased.Replica(x.State, node))
			if b := image.Broker(node); b == nil || b.Fenced {
				c.Trouble = "it is down"
			}
			add(fmt.Sprint("node ", node), c)
		}
	}
	if x.AwaitsStore() {
		add("the object store", x.Of(erased.Store))
	}
	if x.Complete() {
		for _, node := range absentBrokers(image) {
			add(fmt.Sprint("node ", node), erased.Confirmation{Trouble: "it is down, and may have files from before a move"})
		}
	}
	return all
}

// searchStatements says what the searches have found, and what they could not.
func searchStatements(h erased.Header, held bool) []wire.ErasureStatement {
	copies := wire.ErasureStatement{State: wire.ErasureUnconfirmed, Subject: "copies", Detail: "searched for once the records are gone"}
	switch {
	case h.Phase == erased.Swept:
		copies.State = wire.ErasureConfirmed
		copies.Detail = fmt.Sprintf("%d dead letters discarded, %d delayed records and retries cancelled; a last search has found no more", h.Discarded, h.Cancelled)
	case held:
		copies.State = wire.ErasureHeld
	case h.Held:
		copies.State, copies.Detail = wire.ErasureHeld, h.Trouble
	case h.Phase == erased.Searching:
		copies.Detail = "the client is still searching"
	case h.Trouble != "":
		copies.Detail = "the search for them has failed: " + h.Trouble
	}
	all := []wire.ErasureStatement{copies}
	if h.Interrupted {
		all = append(all, wire.ErasureStatement{State: wire.ErasureRemains, Subject: "search", Detail: "the client has not completed it; create the erasure again"})
	}
	if h.Unreadable > 0 {
		all = append(all, wire.ErasureStatement{State: wire.ErasureRemains, Subject: "unreadable records",
			Detail: fmt.Sprintf("%d, for which the filter could not be evaluated", h.Unreadable)})
	}
	return all
}
