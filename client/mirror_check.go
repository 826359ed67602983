package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// Mirrors plans, verifies and partly promotes mirrors through its Client. Its calls need
// alter on the cluster.
type Mirrors struct{ c *Client }

// Mirrors returns the calls that plan, verify and partly promote mirrors.
func (o Operator) Mirrors() Mirrors { return Mirrors{o.Client} }

type (
	// A MirrorPlan lists the Topics, Groups and ACLs that a mirror would copy, with Notes on
	// what Teralog treats differently. A note that Blocks names what cannot be mirrored.
	MirrorPlan = mirrorcheck.Plan
	// A MirrorComparison says how many records of a Topic's Partition are Equal in the source
	// and the copy, from the source's start up to the offset Next, and gives the first Difference.
	MirrorComparison = mirrorcheck.Result
)

const (
	verifyWorkers = 8  // partitions at once
	sharedWorkers = 64 // once a page is mirrorcheck.Page.Shared
	verifyPause   = 250 * time.Millisecond
	verifyPauses  = 60 // in a row, after which a copy that is behind counts as different
)

func (m Mirrors) check(ctx context.Context, spec wire.MirrorSpec, q mirrorcheck.Query, report any) error {
	query, _ := json.Marshal(q) // it has only strings and numbers
	var resp wire.CheckMirrorResponse
	if err := m.c.administer(ctx, &wire.CheckMirrorRequest{Spec: spec, Query: query}, &resp); err != nil {
		return fmt.Errorf("mirror %.60q: %w", spec.Name, err)
	}
	return json.Unmarshal(resp.Report, report)
}

// Plan reports what Client.CreateMirror would copy. It changes neither cluster.
func (m Mirrors) Plan(ctx context.Context, spec wire.MirrorSpec) (plan MirrorPlan, err error) {
	err = m.check(ctx, spec, mirrorcheck.Query{Kind: mirrorcheck.KindPlan}, &plan)
	return plan, err
}

// Scan has the cluster read the records of a Kafka source, and adds a note to the result
// of Plan for each partition's first record that would stop the copy. Unless all is set,
// it reads only the topics with LargeBatches. For another source it does nothing.
func (m Mirrors) Scan(ctx context.Context, spec wire.MirrorSpec, plan *MirrorPlan, all bool) error {
	for _, t := range plan.Topics {
		subject := "topic " + t.Name
		blocked := slices.ContainsFunc(plan.Notes, func(n mirrorcheck.Note) bool { return n.Blocks && n.Subject == subject })
		if blocked || !spec.FromKafka() || !all && !t.LargeBatches {
			continue
		}
		blockers := make([]string, t.Partitions)
		err := task.Limited(len(blockers), verifyWorkers, func(n int) (err error) {
			blockers[n], err = m.scanPartition(ctx, spec, t.Name, int32(n))
			return err
		})
		if err != nil {
			return err
		}
		for n, blocker := range blockers {
			if blocker != "" {
				text := fmt.Sprintf("partition %d: %s", n, blocker)
				plan.Notes = append(plan.Notes, mirrorcheck.Note{Subject: subject, Text: text, Blocks: true})
			}
		}
	}
	return nil
}

// scanPartition stops at the first end that it learns, since producers may outrun it.
func (m Mirrors) scanPartition(ctx context.Context, spec wire.MirrorSpec, topic string, n int32) (string, error) {
	var scan mirrorcheck.Scan
	for end := wire.Offset(math.MaxInt64); scan.Next < end && scan.Blocker == ""; end = min(end, scan.End) {
		q := mirrorcheck.Query{Kind: mirrorcheck.KindScan, Topic: topic, Partition: n, From: scan.Next}
		if err := m.check(ctx, spec, q, &scan); err != nil {
			return "", err
		}
	}
	return scan.Blocker, nil
}

// CheckPromotion returns what would now refuse or hold up a promotion without force, of the topics
// that match the patterns or else of all. It changes nothing, and watches a Kafka source for 6 s.
func (m Mirrors) CheckPromotion(ctx context.Context, name string, patterns []string) (blockers []string, err error) {
	spec := wire.MirrorSpec{Name: name, Topics: patterns}
	err = m.check(ctx, spec, mirrorcheck.Query{Kind: mirrorcheck.KindPromotion}, &blockers)
	return blockers, err
}

// CheckForcedPromotion returns what a forced promotion would lose now, and what would not work
// after any promotion. It changes nothing, and does not need the source.
func (m Mirrors) CheckForcedPromotion(ctx context.Context, name string) (losses, warnings []string, err error) {
	var t mirrorcheck.Takeover
	err = m.check(ctx, wire.MirrorSpec{Name: name}, mirrorcheck.Query{Kind: mirrorcheck.KindTakeover}, &t)
	return t.Losses, t.Warnings, err
}

// PromoteWithoutCut is a forced Client.PromoteMirror for a mirror whose cut is too old or out of reach. It
// keeps every copied record, even if that splits a transaction, and takes over no delayed record.
func (m Mirrors) PromoteWithoutCut(ctx context.Context, name string) (*wire.MirrorStatus, error) {
	return m.c.promoteMirror(ctx, name, wire.MirrorPromoteWithoutCut)
}

// Rewind continues a mirror whose source has lost or replaced copied records. It moves those
// to quarantine in the topics that have failed for that reason.
func (m Mirrors) Rewind(ctx context.Context, name string) error {
	return m.c.alterMirror(ctx, wire.MirrorRewind, wire.MirrorSpec{Name: name})
}

// PromoteTopics is Client.PromoteMirror for the topics of a Kafka source that match the
// patterns. The mirror continues with its other topics.
func (m Mirrors) PromoteTopics(ctx context.Context, name string, patterns []string, force bool) (*wire.MirrorStatus, error) {
	action := wire.MirrorPromoteTopics
	if force {
		action = wire.MirrorForcePromoteTopics
	}
	if err := m.c.alterMirror(ctx, action, wire.MirrorSpec{Name: name, Topics: patterns}); err != nil {
		return nil, err
	}
	status, err := m.c.awaitMirror(ctx, name, func(s wire.MirrorState) bool { return s != wire.MirrorDraining && s != wire.MirrorPromoting })
	if err == nil && slices.ContainsFunc(status.Partitions, func(p wire.MirrorPartition) bool { return !p.Forked && matchesTopic(patterns, p.Topic) }) {
		return nil, fmt.Errorf("mirror %s: %s; it is %v", name, cmp.Or(status.Error, "the promotion was cancelled"), status.State)
	}
	return status, err
}

// AcceptGaps accepts the loss of records that a Kafka source deleted before they were
// copied, and of those that cannot be stored in the batches at which partitions have
// stopped. Take number from the mirror's status. The call fails if a gap has appeared or
// widened since then.
func (m Mirrors) AcceptGaps(ctx context.Context, name string, number int64) error {
	req := &wire.AlterMirrorRequest{Request: newRequest(), Action: wire.MirrorAcceptGaps, Spec: wire.MirrorSpec{Name: name}, Gaps: number}
	if err := sendChange(ctx, m.c.administer, req, new(wire.AlterMirrorResponse)); err != nil {
		return fmt.Errorf("mirror %.60q: %w", name, err)
	}
	return nil
}

func matchesTopic(patterns []string, topic string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, topic) // a malformed one matches nothing
		return ok
	})
}

// Verify has the brokers compare the committed records of a mirror's copies with the
// source: their offsets, and hashes of their times, keys, values and headers. It covers
// the topics that match the patterns, or all topics if there are no patterns. A difference
// is not an error.
//
// progress may be nil. It is called serially after each step, with the results so far, which
// it must not keep, and the number of those that are final.
func (m Mirrors) Verify(ctx context.Context, name string, patterns []string, progress func(all []MirrorComparison, finished int)) ([]MirrorComparison, error) {
	all, err := m.partitions(ctx, name, patterns)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var mu sync.Mutex
	var workers sync.WaitGroup
	finished, slots := 0, make(chan struct{}, sharedWorkers)
	for range sharedWorkers - verifyWorkers {
		slots <- struct{}{}
	}
	keySlots := make(chan struct{}, verifyWorkers) // the tally of a compacted partition can take 100 MB
	widen := sync.OnceFunc(func() {
		for range sharedWorkers - verifyWorkers {
			<-slots
		}
	})
	for i, first := range slices.Clone(all) {
		report := func(r MirrorComparison, final bool) {
			mu.Lock()
			defer mu.Unlock()
			if all[i] = r; final {
				finished++
			}
			if progress != nil {
				progress(all, finished)
			}
		}
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		workers.Go(func() {
			defer func() { <-slots }()
			hasKeys := false
			paged := func(p mirrorcheck.Page) {
				if p.Shared {
					widen()
				}
				if len(p.Keys) > 0 && !hasKeys {
					hasKeys = true
					keySlots <- struct{}{}
				}
			}
			err := m.compare(ctx, name, mirrorcheck.Tally{Result: first}, report, paged)
			if hasKeys {
				<-keySlots
			}
			if err != nil {
				cancel(fmt.Errorf("%s/%d: %w", first.Topic, first.Partition, err))
			}
		})
	}
	if workers.Wait(); ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return all, nil
}

// partitions lists those of both clusters. One that the copy lacks has its Difference.
func (m Mirrors) partitions(ctx context.Context, name string, patterns []string) (all []MirrorComparison, _ error) {
	var source map[string]int
	if err := m.check(ctx, wire.MirrorSpec{Name: name}, mirrorcheck.Query{Kind: mirrorcheck.KindTopics}, &source); err != nil {
		return nil, err
	}
	status, err := m.awaitPartitions(ctx, name, source)
	if err != nil {
		return nil, err
	}
	copied := map[string]int{}
	for _, p := range status.Partitions {
		all, copied[p.Topic] = append(all, MirrorComparison{Topic: p.Topic, Partition: p.ID.Partition}), copied[p.Topic]+1
	}
	for _, topic := range slices.Sorted(maps.Keys(source)) {
		for n := copied[topic]; n < source[topic]; n++ {
			all = append(all, MirrorComparison{Topic: topic, Partition: int32(n), Difference: "the copy lacks this partition"})
		}
	}
	for i, pattern := range patterns {
		if !slices.ContainsFunc(all, func(r MirrorComparison) bool { return matchesTopic(patterns[i:i+1], r.Topic) }) {
			return nil, wire.Errorf(wire.CodeUnknownTopic, "no topic of mirror %s matches %.60q", name, pattern)
		}
	}
	return slices.DeleteFunc(all, func(r MirrorComparison) bool { return len(patterns) > 0 && !matchesTopic(patterns, r.Topic) }), nil
}

// awaitPartitions gives a running mirror time to add the source's newest partitions.
func (m Mirrors) awaitPartitions(ctx context.Context, name string, source map[string]int) (*wire.MirrorStatus, error) {
	for pauses := 0; ; pauses++ {
		status, err := m.c.DescribeMirror(ctx, name)
		if err != nil || status.State != wire.MirrorRunning || pauses == verifyPauses {
			return status, err
		}
		missing := maps.Clone(source)
		for _, p := range status.Partitions {
			if missing[p.Topic] <= int(p.ID.Partition)+1 {
				delete(missing, p.Topic)
			}
		}
		if len(missing) == 0 {
			return status, nil
		}
		time.Sleep(verifyPause)
	}
}

func (m Mirrors) compare(ctx context.Context, name string, t mirrorcheck.Tally, report func(r MirrorComparison, final bool), paged func(mirrorcheck.Page)) error {
	for pauses, final := 0, t.Difference != ""; !final; {
		var page mirrorcheck.Page
		q := mirrorcheck.Query{Kind: mirrorcheck.KindCompare, Topic: t.Topic, Partition: t.Partition, From: t.Next}
		if err := m.check(ctx, wire.MirrorSpec{Name: name}, q, &page); err != nil {
			return err
		}
		paged(page)
		switch final = t.Add(page); {
		case final || t.Next > q.From:
			pauses = 0
		case pauses == verifyPauses || page.Stopped && t.Next >= page.CopyEnd:
			t.GiveUp()
			final = true
		default:
			pauses++
			time.Sleep(verifyPause)
		}
		report(t.Result, false)
	}
	report(t.Result, true)
	return nil
}
