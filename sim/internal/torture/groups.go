package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	counterKeys   = 16
	tortureGroups = 4
)

// A counterTopic holds the numbers from 0 on, each keyed by its remainder. Its
// members are restarted at random.
type counterTopic struct {
	c       *client.Client
	seed    uint64
	name    string
	written int // acknowledged; one more may be in the log

	mu        sync.Mutex
	violation error
}

func (t *counterTopic) setUp(ctx context.Context) error {
	_, err := t.c.CreateTopic(ctx, client.TopicSpec{Name: t.name, Partitions: 4, Settings: []wire.Setting{{Key: "flush", Value: "sync"}}})
	return err
}

func (t *counterTopic) fail(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.violation = cmp.Or(t.violation, err)
}

// slowest returns the fewest records that any group has seen.
func (t *counterTopic) slowest(seen ...map[int]bool) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := len(seen[0])
	for _, records := range seen {
		n = min(n, len(records))
	}
	return int64(n)
}

func (t *counterTopic) options(group string) client.GroupOptions {
	return client.GroupOptions{Group: group, Topics: []string{t.name}, SessionTimeout: 2 * time.Second, CommitInterval: 200 * time.Millisecond}
}

// endLife ends a member after least, but not before its group has seen a new record.
// On a slow machine, members would otherwise all end before they have started work.
func (t *counterTopic) endLife(life context.Context, end func(), least time.Duration, seen map[int]bool) {
	defer end()
	before := t.slowest(seen)
	for {
		if !task.Sleep(life, least) {
			return
		}
		if t.slowest(seen) > before {
			return
		}
	}
}

// churn writes until ctx ends, and meanwhile runs two members of each group for a few
// seconds at a time. seen has the records that each group has processed.
func (t *counterTopic) churn(ctx context.Context, seen []map[int]bool, member func(context.Context, int, client.Range) error) error {
	p, err := t.c.NewProducer(client.ProducerOptions{DeliveryTimeout: clientTimeout})
	if err != nil {
		return err
	}
	defer p.Discard()
	var members sync.WaitGroup
	defer members.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for i := range 2 * len(seen) {
		group := i % len(seen)
		members.Go(func() {
			for random := rand.New(rand.NewPCG(t.seed, uint64(i))); ctx.Err() == nil; {
				life, cancel := context.WithCancel(ctx)
				least := time.Duration(500+random.IntN(6000)) * time.Millisecond
				members.Go(func() { t.endLife(life, cancel, least, seen[group]) })
				if err := member(life, group, client.Range{}); life.Err() == nil {
					t.fail(fmt.Errorf("a member stopped: %w", err))
					stop()
				}
				cancel()
			}
		})
	}
	for ; ; t.written++ {
		if _, err := p.Produce(ctx, client.Record{Topic: t.name, Key: fmt.Append(nil, t.written%counterKeys), Value: fmt.Append(nil, t.written)}); err != nil {
			return err
		}
		time.Sleep(40 * time.Millisecond)
	}
}

// groupReaders checks that each group reads every record, that a member reads a
// partition without gaps, and that none starts below an acknowledged commit.
type groupReaders struct {
	counterTopic
	read        [tortureGroups]map[int]bool
	acked       [tortureGroups]map[int32]wire.Offset
	assignments int
}

func newGroupReaders(c *client.Client, seed uint64) workload {
	w := &groupReaders{counterTopic: counterTopic{c: c, seed: seed, name: "group-counters"}}
	for i := range w.read {
		w.read[i], w.acked[i] = map[int]bool{}, map[int32]wire.Offset{}
	}
	return w
}

func (w *groupReaders) run(ctx context.Context) error {
	return w.churn(ctx, w.read[:], w.member)
}

func (w *groupReaders) progress() int64 { return w.slowest(w.read[:]...) }

// member commits after each Poll in odd groups, and automatically in the others.
func (w *groupReaders) member(ctx context.Context, group int, r client.Range) error {
	w.mu.Lock()
	floor := maps.Clone(w.acked[group])
	w.mu.Unlock()
	next := map[int32]wire.Offset{}
	o := w.options(fmt.Sprint("readers-", group))
	o.Range, o.ManualCommit = r, group%2 == 1
	o.OnAssigned = func(partitions []client.TopicPartition) {
		for _, p := range partitions {
			delete(next, p.Partition)
		}
	}
	g, err := w.c.NewGroupConsumer(o)
	if err != nil {
		return err
	}
	defer g.Close()
	for {
		records, err := g.Poll(ctx)
		if err != nil {
			return err
		}
		committed := o.ManualCommit && g.Commit(ctx) == nil
		for _, m := range records {
			want, begun := next[m.Partition]
			if begun && m.Offset != want || m.Offset < floor[m.Partition] {
				w.fail(fmt.Errorf("%s read %d@%d at position %d, with %d committed", o.Group, m.Partition, m.Offset, want, floor[m.Partition]))
			}
			next[m.Partition] = m.Offset + 1
			w.note(group, &m, committed, !begun)
		}
	}
}

func (w *groupReaders) note(group int, m *client.Message, committed, first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.read[group][counterOf(m.Value)] = true
	if committed {
		w.acked[group][m.Partition] = max(w.acked[group][m.Partition], m.Offset+1)
	}
	if first {
		w.assignments++
	}
}

func counterOf(value []byte) int {
	n, _ := strconv.Atoi(string(value)) // a damaged one shows as missing
	return n
}

func (w *groupReaders) verify(ctx context.Context) (string, error) {
	for group, read := range w.read {
		if err := w.member(ctx, group, client.Range{To: client.End()}); !errors.Is(err, client.ErrEnd) {
			return "", err
		}
		for n := range w.written {
			if !read[n] {
				w.fail(fmt.Errorf("group %d never read record %d", group, n))
			}
		}
	}
	return fmt.Sprintf("%d groups read %d records each, over %d partition assignments", tortureGroups, w.written, w.assignments), w.violation
}
