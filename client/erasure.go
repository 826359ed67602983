package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/wire"
)

// An ErasureQuery selects the records to erase. It stays in the client: the brokers store only positions.
type ErasureQuery struct {
	Topics []string
	// Match reports whether a record is to go. It also gets the retries, dead letters and delayed records
	// of Topics, and may get a record twice. Its calls do not overlap, and an error ends the search.
	Match func(*FoundRecord) (bool, error)
	// Lookups may return filters for one of Topics, of which each record to erase matches one. The brokers then apply those, with an index if they have one.
	Lookups func(topic string) ([]wire.Filter, error)
}

// An ErasurePlan is what a search has found. It is not safe for concurrent use.
type ErasurePlan struct {
	// Found counts the matches by the topic that has them, which for a copy is not one of the query's.
	Found map[string]int64

	c        *Client
	query    ErasureQuery
	searches []*topicSearch
	total    int64
	records  map[TopicPartition][]wire.ErasedRecord // not yet submitted
	delays   map[DelayID]bool                       // false once it has been handled, or if the brokers will do that

	delayTopics []string
	untaken     map[TopicPartition]wire.Offset // the last match in a delay topic, which is cancelled once it has left that
}

// PlanErasure searches some topics and their copies, and changes nothing. It needs feature level 7, and the right to read them all.
func (o Operator) PlanErasure(ctx context.Context, q ErasureQuery) (*ErasurePlan, error) {
	q.Topics = slices.Compact(slices.Sorted(slices.Values(q.Topics)))
	var resp wire.ErasureResponse
	if err := o.askErasure(ctx, &wire.ErasureRequest{Action: wire.ErasurePlan, Topics: q.Topics}, &resp); err != nil {
		return nil, err
	}
	p := &ErasurePlan{Found: map[string]int64{}, c: o.Client, query: q, records: map[TopicPartition][]wire.ErasedRecord{}, delays: map[DelayID]bool{},
		delayTopics: resp.DelayTopics, untaken: map[TopicPartition]wire.Offset{}}
	for i, topic := range slices.Concat(q.Topics, resp.Copies) {
		s := &topicSearch{c: o.Client, topic: topic, filters: []wire.Filter{{}}, visit: p.visit}
		if i < len(q.Topics) && q.Lookups != nil {
			var err error
			if s.filters, err = q.Lookups(topic); err != nil {
				return nil, err
			}
		}
		p.searches = append(p.searches, s)
	}
	return p, runSearches(ctx, p.searches)
}

// askErasure is askAny for a request that is served from current metadata, so that a missing topic or a full table is final.
func (c *Client) askErasure(ctx context.Context, req, resp wire.Message) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	return c.meta.try(ctx, func(ctx context.Context, addr string) error {
		err := c.meta.askAt(ctx, addr, req, resp)
		if code := wire.CodeOf(err); code == wire.CodeUnknownTopic || code == wire.CodeQuota {
			return retry.Final(err)
		}
		return err
	})
}

// searchAgain finds what has arrived since the last search.
func (p *ErasurePlan) searchAgain(ctx context.Context) error {
	before := p.total
	if err := runSearches(ctx, p.searches); err != nil || p.total == before {
		return err
	}
	return runSearches(ctx, p.searches[:len(p.query.Topics)]) // the original of a new copy may have come after the search of its topic
}

func runSearches(ctx context.Context, searches []*topicSearch) error {
	for _, s := range searches {
		if err := s.run(ctx); err != nil {
			return fmt.Errorf("search %s: %w", s.topic, err)
		}
	}
	return nil
}

func (p *ErasurePlan) visit(r *FoundRecord) error {
	ofHandler := wire.IsRetryTopic(r.In.Topic) || wire.IsDeadLetterTopic(r.In.Topic)
	if ofHandler && !slices.Contains(p.query.Topics, r.Topic) { // of another topic of its group, or a notice
		return nil
	}
	if _, known := p.delays[deref(r.Delay)]; known {
		return nil
	}
	if matches, err := p.query.Match(r); !matches || err != nil {
		return err
	}
	if p.total++; p.total > wire.MaxErased {
		return wire.Errorf(wire.CodeTooLarge, "an erasure takes at most %d records", wire.MaxErased)
	}
	p.Found[r.In.Topic]++
	if r.Delay == nil && slices.Contains(p.delayTopics, r.In.Topic) {
		p.untaken[r.In] = r.Offset
		return nil
	}
	if r.Delay != nil {
		p.delays[*r.Delay] = !r.IsCopy()
	}
	if origin := (TopicPartition{r.Topic, r.Partition}); r.Delay == nil || r.IsCopy() { // the brokers find the copies by their original
		position := r.Stored
		if r.IsCopy() {
			position = wire.ErasedRecord{Offset: r.Offset, AppendTime: wire.NotStored, Time: r.Time}
		}
		p.records[origin] = append(p.records[origin], position)
	}
	return nil
}

func deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// Total returns the sum of Found.
func (p *ErasurePlan) Total() int64 { return p.total }

// ErasureOptions modify ErasurePlan.Erase.
type ErasureOptions struct {
	Reference  string // for the receipt and the audit trail, such as a ticket's number; it must not identify the person
	Urgent     bool   // rewrite at once, instead of with the next round of purges
	Unreadable int64  // for the receipt: the records that Match could not judge
}

// maxErasureRounds bounds how often Erase searches for delayed records that it could not cancel.
const maxErasureRounds = 35

// Erase cancels the pending records of the plan, and has the brokers remove the others for good, with their copies, and
// with any matches that have arrived since. It needs the right to delete from the topics. It returns the erasure's id
// once the brokers have taken it over, and with an error if they know a part of it; see Operator.AwaitErasure.
func (p *ErasurePlan) Erase(ctx context.Context, o ErasureOptions) (id string, _ error) {
	req := wire.ErasureRequest{Action: wire.ErasureAdd, Topics: p.query.Topics, Reference: o.Reference, Urgent: o.Urgent, Unreadable: o.Unreadable,
		ID: time.Now().UTC().Format("20060102-150405-") + strings.ToLower(rand.Text()[:6])}
	if err := p.checkOrigins(); err != nil {
		return "", err
	}
	if err := p.send(ctx, req); err != nil { // which checks the rights before anything is cancelled
		return "", err
	}
	for round := 1; ; round++ {
		var pending []DelayID
		for id, isPending := range p.delays {
			if isPending {
				pending = append(pending, id)
				delete(p.delays, id) // the next search finds it again if its transaction is open
			}
		}
		if err := p.announce(ctx, req, pending); err != nil {
			return req.ID, err
		}
		cancelled, err := delaysearch.CancelAll(pending, func(id DelayID) error { return p.c.CancelDelay(ctx, id) })
		req.Cancelled += cancelled
		if err == nil {
			err = p.forgetTaken(ctx)
		}
		if err == nil {
			err = p.searchAgain(ctx)
		}
		req.Complete = len(p.untaken) == 0 && !slices.Contains(slices.Collect(maps.Values(p.delays)), true) && cancelled == int64(len(pending))
		if err == nil && (req.Complete || round == maxErasureRounds) {
			err = p.submit(ctx, req)
		}
		switch {
		case err != nil || req.Complete:
			return req.ID, err
		case round == maxErasureRounds:
			return req.ID, wire.Errorf(wire.CodeConflict, "delayed records that match keep arriving, or are in an open transaction or a blocked delay topic; erase again when that has ended")
		}
		task.Sleep(ctx, time.Duration(round)*50*time.Millisecond)
	}
}

// announce names delayed records before they are cancelled, so that a mirror that is promoted earlier than it sees that drops them too.
func (p *ErasurePlan) announce(ctx context.Context, req wire.ErasureRequest, pending []DelayID) error {
	req.Complete = false
	byTarget := map[wire.PartitionID][]wire.ErasedRecord{}
	for _, d := range pending {
		byTarget[d.Target] = append(byTarget[d.Target], d.Erased())
	}
	for _, topic := range p.query.Topics {
		ids, err := p.c.partitionIDs(ctx, topic)
		if err != nil {
			return err
		}
		for _, id := range ids {
			for records := range slices.Chunk(byTarget[id], wire.MaxErasedPerRequest) {
				req.Partitions = []wire.ErasedPartition{{ID: id, Records: records}}
				if err := p.send(ctx, req); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkOrigins refuses copies whose original the brokers could not be told of.
func (p *ErasurePlan) checkOrigins() error {
	for origin := range p.records {
		if !slices.ContainsFunc(p.searches, func(s *topicSearch) bool {
			return s.topic == origin.Topic && uint32(origin.Partition) < uint32(len(s.ends))
		}) {
			return wire.Errorf(wire.CodeConflict, "a retry or dead letter that matches comes from partition %d, which %s no longer has; discard it first", origin.Partition, origin.Topic)
		}
	}
	return nil
}

func (p *ErasurePlan) forgetTaken(ctx context.Context) error {
	for in, last := range p.untaken {
		start, err := p.c.Offset(ctx, in.Topic, in.Partition, Start())
		if err != nil {
			return err
		}
		if start.Offset > last {
			delete(p.untaken, in)
		}
	}
	return nil
}

func (p *ErasurePlan) send(ctx context.Context, req wire.ErasureRequest) error {
	return sendChange(ctx, p.c.askErasure, &req, new(wire.ErasureResponse))
}

// submit sends the records that have been found. Only the last request has req.Complete.
func (p *ErasurePlan) submit(ctx context.Context, req wire.ErasureRequest) error {
	const maxPartitions = 1000
	if err := p.checkOrigins(); err != nil {
		return err
	}
	part, count := req, 0
	part.Complete = false
	for _, s := range p.searches {
		ids, err := p.c.partitionIDs(ctx, s.topic)
		if err != nil {
			return err
		}
		for n, end := range s.ends {
			records := p.records[TopicPartition{s.topic, int32(n)}]
			for first := slices.Contains(p.query.Topics, s.topic); first || len(records) > 0; first = false {
				taken := min(len(records), wire.MaxErasedPerRequest-count)
				part.Partitions = append(part.Partitions, wire.ErasedPartition{ID: ids[n], End: end, Records: records[:taken]})
				if records, count = records[taken:], count+taken; count < wire.MaxErasedPerRequest && len(part.Partitions) < maxPartitions {
					continue
				}
				if err := p.send(ctx, part); err != nil {
					return err
				}
				part.Partitions, count = nil, 0
			}
		}
	}
	part.Complete = req.Complete
	return p.send(ctx, part)
}

// ListErasures returns the newest 10,000 erasures whose topics the caller may describe, newest first and without their statements.
func (o Operator) ListErasures(ctx context.Context) ([]wire.Erasure, error) {
	var resp wire.ErasureResponse
	err := o.askAny(ctx, &wire.ErasureRequest{Action: wire.ErasureList}, &resp)
	return resp.Erasures, err
}

// DescribeErasure returns the receipt of an erasure.
func (o Operator) DescribeErasure(ctx context.Context, id string) (wire.Erasure, error) {
	var resp wire.ErasureResponse
	if err := o.askAny(ctx, &wire.ErasureRequest{Action: wire.ErasureList, ID: id}, &resp); err != nil {
		return wire.Erasure{State: wire.ErasureUnconfirmed}, err
	}
	if id == "" || len(resp.Erasures) != 1 {
		return wire.Erasure{State: wire.ErasureUnconfirmed}, wire.Errorf(wire.CodeOutOfRange, "there is no erasure %.60q", id)
	}
	return resp.Erasures[0], nil
}

// AwaitErasure returns the receipt once no statement is unconfirmed. It waits for a broker that is down. If a hold
// is all that is left, it returns the receipt with an error. waiting, if not nil, is told each new reason to wait.
func (o Operator) AwaitErasure(ctx context.Context, id string, waiting func(wire.ErasureStatement)) (wire.Erasure, error) {
	var told wire.ErasureStatement
	for {
		e, err := o.DescribeErasure(ctx, id)
		switch {
		case err != nil || e.State < wire.ErasureHeld:
			return e, err
		case e.State == wire.ErasureHeld:
			return e, wire.Errorf(wire.CodeConflict, "%s: %s", e.Statements[0].Subject, e.Statements[0].Detail)
		case waiting != nil && e.Statements[0] != told:
			told = e.Statements[0]
			waiting(told)
		}
		if !task.Sleep(ctx, 500*time.Millisecond) {
			return e, ctx.Err()
		}
	}
}
