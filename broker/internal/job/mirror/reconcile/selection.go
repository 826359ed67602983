package reconcile

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/export"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// selectTopics sets r.topics to those of all that match or are linked, and the retry
// and dead-letter topics that mirrored groups have for them.
func (r *round) selectTopics(co *task.Coro, all []wire.TopicMeta) error {
	if r.FromKafka() {
		r.topics = selectKafkaTopics(r.Image(), r.Record, all)
		return nil
	}
	var groups []string
	r.topics, r.others, r.sourceNames = nil, nil, nil
	others := map[string]wire.TopicMeta{}
	for _, t := range all {
		r.sourceNames = append(r.sourceNames, t.Name)
		if _, linked := r.activeLink(t.Name); linked || r.MatchesTopic(t.Name) {
			r.topics = append(r.topics, t)
		} else if meta.IsHandlerTopic(t.Name) {
			others[t.Name] = t
		} else {
			r.others = append(r.others, t)
		}
		if group, ok := strings.CutPrefix(t.Name, wire.DeadLetterTopic("")); ok && r.MatchesGroup(group) {
			groups = append(groups, group) // its letters outlive its offsets
		}
	}
	retries := slices.ContainsFunc(all, func(t wire.TopicMeta) bool { return wire.IsRetryTopic(t.Name) })
	if !retries && len(groups) == 0 || len(r.Groups) == 0 || r.State == wire.MirrorResuming || len(others) == 0 && r.State != wire.MirrorDraining {
		return nil
	}
	listed, err := r.listGroups(co)
	if err != nil && r.State != wire.MirrorDraining { // the other topics need not wait
		r.problem = cmp.Or(r.problem, err)
		return nil
	}
	if err != nil {
		return err
	}
	for _, g := range listed {
		groups = append(groups, g.name)
	}
	slices.Sort(groups)
	missing := r.addHandlerTopics(slices.Compact(groups), all, others)
	if err := r.addOrphanedLetters(co, listed, all, others); err != nil && r.State == wire.MirrorDraining {
		return err
	} else if err != nil {
		r.problem = cmp.Or(r.problem, err)
	}
	return r.checkVisible(co, missing)
}

// addHandlerTopics moves the groups' topics from others to r.topics, and returns their
// dead-letter topics that all lacks. The hash in a retry topic's name proves whose it is.
func (r *round) addHandlerTopics(groups []string, all []wire.TopicMeta, others map[string]wire.TopicMeta) (missing []string) {
	listed, readers := map[string]bool{}, possibleReaders(groups, all)
	for _, t := range all {
		listed[t.Name] = true
	}
	for i := 0; i < len(r.topics); i++ { // it grows, and a handler may consume dead letters
		for _, group := range readers[meta.SourcePart(r.topics[i].Name)] {
			retries := wire.RetryTopic(group, r.topics[i].Name)
			if !listed[retries] {
				continue
			}
			for _, name := range []string{retries, wire.DeadLetterTopic(group)} {
				if t, ok := others[name]; ok && !r.copiedElsewhere(t) {
					r.topics = append(r.topics, t)
				} else if !listed[name] && !slices.Contains(missing, name) {
					missing = append(missing, name)
				}
				delete(others, name)
			}
		}
	}
	return missing
}

// addOrphanedLetters moves a dead-letter topic from others to r.topics if its group has offsets in a mirrored
// topic, and no retry topic is left to show that. Few groups are in that state, so it asks for each one's offsets.
func (r *round) addOrphanedLetters(co *task.Coro, groups []sourceGroup, all []wire.TopicMeta, others map[string]wire.TopicMeta) error {
	retrying, mirrored := map[string]bool{}, map[wire.TopicID]bool{}
	for _, t := range all {
		for group := range readings(t.Name) {
			retrying[group] = true
		}
	}
	for _, t := range r.topics {
		mirrored[t.ID] = true
	}
	orphaned := slices.DeleteFunc(groups, func(g sourceGroup) bool {
		t, ok := others[wire.DeadLetterTopic(g.name)]
		return !ok || retrying[groupPart(g.name)] || r.copiedElsewhere(t)
	})
	return host.Each(co, orphaned, func(co *task.Coro, g sourceGroup) error {
		offsets, err := r.fetchOffsets(co, g)
		if slices.ContainsFunc(offsets, func(o wire.FetchedOffset) bool { return mirrored[o.ID.Topic] }) {
			r.topics = append(r.topics, others[wire.DeadLetterTopic(g.name)])
		}
		return host.About("group "+g.name, err)
	})
}

// possibleReaders returns, by meta.SourcePart and in order, those of the groups that a retry topic's name may
// pair with it. Trying the hash of every group and topic would take minutes in a large cluster.
func possibleReaders(groups []string, all []wire.TopicMeta) map[string][]string {
	byPart, readers := map[string][]string{}, map[string][]string{}
	for _, group := range groups {
		part := groupPart(group)
		byPart[part] = append(byPart[part], group)
	}
	for _, t := range all {
		for group, source := range readings(t.Name) {
			readers[source] = append(readers[source], byPart[group]...)
		}
	}
	for source, some := range readers {
		slices.Sort(some)
		readers[source] = slices.Compact(some)
	}
	return readers
}

// readings yields each groupPart and meta.SourcePart that the name of a retry topic can stand for.
func readings(name string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		if !wire.IsRetryTopic(name) {
			return
		}
		words := strings.Split(name, ".")
		for i := 2; i < len(words)-1; i++ {
			if !yield(strings.Join(words[1:i], "."), strings.Join(words[i:len(words)-1], ".")) {
				return
			}
		}
	}
}

// copiedElsewhere reports whether t is left to another mirror, which has other topics
// of the same group. A sealed copy has been handed back since.
func (r *round) copiedElsewhere(t wire.TopicMeta) bool {
	l, ok := meta.FindLink(r.Image(), t.Name)
	return ok && l.Mirror != r.Name && l.Source == t.ID && l.Topic.Config.Mirror != coord.MirrorSealed
}

// awaitNewHandlerTopics repeats a drain during which a group has got its first dead letter. Its new topics were not
// sealed, so the copied state may count on a letter that has not been copied.
func (r *round) awaitNewHandlerTopics(co *task.Coro) error {
	if r.FromKafka() || len(r.Groups) == 0 {
		return nil
	}
	before := r.topics
	if err := r.listSource(co); err != nil {
		return err
	}
	for _, t := range r.topics {
		if meta.IsHandlerTopic(t.Name) && !slices.ContainsFunc(before, func(old wire.TopicMeta) bool { return old.ID == t.ID }) {
			return host.ErrWait
		}
	}
	return nil
}

// checkVisible keeps a promotion from leaving topics behind that an access rule hides.
func (r *round) checkVisible(co *task.Coro, names []string) error {
	if len(names) == 0 || r.State != wire.MirrorDraining {
		return nil
	}
	topics, err := r.Upstream.Metadata(co, names)
	for _, t := range topics {
		if t.Code == wire.CodeDenied {
			err = fmt.Errorf("the dead letters in %s would stay in the source: %w", t.Name, t.Code)
		}
	}
	return err
}

// leftOutTopics names the retry and dead-letter topics that belong to the mirror, but that its user may not copy.
type leftOutTopics struct {
	unreadable []string // the source lists them, but denies reading
	hidden     []string // the source does not list them
}

// checkReadable returns false if the source denies reading t, a handler's topic that no
// pattern names. An empty copy would hide the lag of the whole mirror, and after a forced
// promotion a failback would quarantine all records of the original.
func (l *leftOutTopics) checkReadable(co *task.Coro, r *round, t wire.TopicMeta) (bool, error) {
	if !r.refresh && slices.Contains(l.unreadable, t.Name) { // the source audits denials
		return false, nil
	}
	denied, err := r.Upstream.DeniesReading(co, t)
	if err != nil {
		return false, err
	}
	l.unreadable = slices.DeleteFunc(l.unreadable, func(name string) bool { return name == t.Name })
	if denied && r.State == wire.MirrorDraining {
		return false, host.About("it would stay in the source, since the mirror's user may not read it", wire.CodeDenied)
	}
	if denied {
		l.unreadable = append(l.unreadable, t.Name)
	}
	return !denied, nil
}

// findHidden notes the handlers' topics that belong to the mirror, but that its user cannot
// see. They refuse a planned promotion.
func (l *leftOutTopics) findHidden(co *task.Coro, r *round) error {
	draining := r.State == wire.MirrorDraining
	if r.FromKafka() || len(r.Groups) == 0 || !draining && (!r.refresh || r.State != wire.MirrorRunning) {
		return nil
	}
	groups, err := r.listGroups(co)
	if err != nil {
		return err
	}
	var names, found []string
	for _, g := range groups {
		names = append(names, g.name)
	}
	for some := range slices.Chunk(names, export.MaxHandlerGroups) {
		var hidden []manageapi.HiddenTopic
		if err := r.Upstream.Manage(co, manageapi.MirrorHandlers, some, &hidden); err != nil {
			return err
		}
		for _, h := range hidden {
			if slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == h.Source }) {
				found = append(found, h.Name)
			}
		}
	}
	l.hidden = found
	if draining && len(found) > 0 {
		return fmt.Errorf("topic %s would stay in the source, since the mirror's user cannot see it: %w",
			slices.Max(found), wire.CodeDenied)
	}
	return nil
}
