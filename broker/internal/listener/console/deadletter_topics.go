package console

import (
	"context"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A DeadLetterTopic counts the letters that wait in one group's topic.
type DeadLetterTopic struct {
	Topic  string `json:"topic"`
	Status string `json:"status"`
	Lag
	MayBeOlder bool `json:"may_be_older,omitempty"` // Millis is that of the letters read so far
}

// letterAges remembers the oldest letter of each topic, which takes a scan to find. It
// changes only with the topic's start, since new letters are younger.
type letterAges struct {
	mu      sync.Mutex
	byTopic map[wire.TopicID]oldestLetter
}

type oldestLetter struct {
	start, next wire.Offset // the offsets that have been read
	complete    bool
	storedAt    int64 // Unix milliseconds
}

func (a *letterAges) get(id wire.TopicID, start wire.Offset) oldestLetter {
	a.mu.Lock()
	defer a.mu.Unlock()
	if known, ok := a.byTopic[id]; ok && known.start == start {
		return known
	}
	return oldestLetter{start: start, next: start, storedAt: math.MaxInt64}
}

// put also forgets deleted topics.
func (a *letterAges) put(image *coord.Image, id wire.TopicID, oldest oldestLetter) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byTopic == nil {
		a.byTopic = map[wire.TopicID]oldestLetter{}
	}
	maps.DeleteFunc(a.byTopic, func(id wire.TopicID, _ oldestLetter) bool { return image.TopicByID(id) == nil })
	a.byTopic[id] = oldest
}

func (b *Broker) listDeadLetterTopics(q *Query) (any, error) {
	topics, scan := []DeadLetterTopic{}, b.newLetterScan(q)
	for _, t := range q.ops.Topics(wire.IsDeadLetterTopic) {
		if q.Context().Err() != nil {
			break
		}
		backlog := q.ops.Backlog(t)
		row := DeadLetterTopic{Topic: t.Name, Status: backlog.Code.Error(), Lag: Lag(backlog.Lag)}
		if backlog.Start > 0 && backlog.Records > 0 { // the letters may have been rewritten
			oldest := b.oldestLetter(scan, t, backlog.Start)
			row.Millis, row.MayBeOlder = max(row.Millis, b.Now().Wall-oldest.storedAt), !oldest.complete
		}
		topics = append(topics, row)
	}
	return topics, nil
}

// oldestLetter continues the scan of earlier requests. It reads as the broker, and reveals only a time.
func (b *Broker) oldestLetter(scan *letterScan, t *coord.Topic, start wire.Offset) oldestLetter {
	oldest := b.ages.get(t.ID, start)
	if oldest.complete || scan.stopped {
		return oldest
	}
	if b.searches.Acquire(scan.q.Context()) != nil {
		scan.stopped = true // the other topics would wait as long
		return oldest
	}
	defer b.searches.Release()
	call := b.asBroker()
	r, err := call.OpenReader(t, 0)
	if err == nil {
		oldest.next, err = scan.each(r, oldest.next, func(l storedLetter) error {
			oldest.storedAt = min(oldest.storedAt, l.storedAt)
			return nil
		})
	}
	oldest.complete = err == nil && !scan.stopped && oldest.storedAt != math.MaxInt64
	b.ages.put(b.Image(), t.ID, oldest)
	return oldest
}

func (b *Broker) asBroker() ops.Call {
	return b.Ops.Begin(context.Background(), nil, new(ops.Operation))
}

// groupOf returns the group of a dead-letter topic, whose name may be hashed.
func (b *Broker) groupOf(topic string) string {
	if !wire.IsDeadLetterTopic(topic) {
		return ""
	}
	if item, ok := b.Image().Get(ownership.Table, topic+"/"); ok {
		return string(item.Value)
	}
	groups, incomplete := b.groupsFor(b.asBroker())
	if i := slices.IndexFunc(groups, func(g Group) bool { return wire.DeadLetterTopic(g.Name) == topic }); i >= 0 {
		return groups[i].Name
	}
	// The group has expired. Under a hashed name its letters would reach no handler.
	if _, name, _ := strings.Cut(topic, "."); !incomplete && !hashedName.MatchString(name) {
		return name
	}
	return ""
}

var hashedName = regexp.MustCompile(`\.[0-9a-f]{12}$`)
