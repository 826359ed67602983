package changes

import (
	"container/list"
	"sync"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Config connects a Feed to its broker. No function may block.
type Config struct {
	ID    wire.UUID // random
	Set   *repl.Set
	Image func() *coord.Image
	Now   func() mem.Now
	Wheel *mem.Wheel
	Net   peernet.Caller
}

// A Feed records in which topics this broker has seen activity. It holds each existing topic at most once,
// and works only when it is asked. It is safe for concurrent use.
type Feed struct {
	config  Config
	watch   *repl.Watch
	relay   relay
	outages outages

	mu       sync.Mutex
	position int64
	order    list.List // of *entry, the latest last
	entries  map[wire.TopicID]*list.Element
	pruneAt  int // the number of entries at which those of deleted topics are dropped
}

type entry struct {
	topic    wire.TopicID
	position int64
	moved    int64            // the position of the last change that may concern its records
	logs     map[int32]extent // by partition, as last seen here
}

// An extent says which records a leader's log has.
type extent struct {
	epoch                         wire.Epoch
	start, stable, committed, end wire.Offset
	ready, final                  bool
}

// NewFeed returns a feed in which every topic with a leader here counts as changed.
func NewFeed(c Config) *Feed {
	f := &Feed{config: c, watch: c.Set.WatchWithoutPoints(), entries: map[wire.TopicID]*list.Element{}}
	f.relay.cursor, f.outages.byNode = f.NewCursor(), map[wire.NodeID]outage{}
	return f
}

// Note records a change that is not one of the topic's logs.
func (f *Feed) Note(topic wire.TopicID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.note(topic)
	e.moved = e.position
}

func (f *Feed) note(topic wire.TopicID) *entry {
	f.position++
	if at := f.entries[topic]; at != nil {
		at.Value.(*entry).position = f.position
		f.order.MoveToBack(at)
		return at.Value.(*entry)
	}
	if len(f.entries) >= f.pruneAt {
		f.prune()
	}
	e := &entry{topic: topic, position: f.position, logs: map[int32]extent{}}
	f.entries[topic] = f.order.PushBack(e)
	return e
}

func (f *Feed) noteLog(id wire.PartitionID, v *repl.View) {
	e, now := f.note(id.Topic), extent{v.Epoch, v.Start, v.Stable, v.Committed, v.End, v.Err == nil && v.Ready(), v.Final()}
	if !now.ready || e.logs[id.Partition] != now {
		e.logs[id.Partition], e.moved = now, e.position
	}
}

func (f *Feed) prune() {
	image := f.config.Image()
	for topic, at := range f.entries {
		if image.TopicByID(topic) == nil {
			f.order.Remove(at)
			delete(f.entries, topic)
		}
	}
	f.pruneAt = 2 * len(f.entries)
}

// Serve responds to a Cursor. done runs on any goroutine, and must not change the response.
func (f *Feed) Serve(req *peer.ChangesRequest, done func(*peer.ChangesResponse)) {
	if req.Relay {
		f.relay.serve(done)
	} else {
		done(f.Since(req))
	}
}

// followed leaves out the internal topics that no cursor needs. Some grow in an idle cluster.
func followed(id wire.TopicID) bool {
	return id >= wire.FirstUserTopic || id == coord.GroupsTopic || id == coord.DelaysTopic
}

// Since returns this broker's changes, the latest first. They include every write that has been acknowledged.
func (f *Feed) Since(req *peer.ChangesRequest) *peer.ChangesResponse {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.watch.Take(nil, f.config.Now()) {
		if v := p.View(); followed(p.ID().Topic) && (v.Leading || v.Err != nil) {
			f.noteLog(p.ID(), v)
		}
	}
	resp := &peer.ChangesResponse{Feed: f.config.ID, Position: f.position}
	for at := f.order.Back(); at != nil && (req.Feed != resp.Feed || at.Value.(*entry).position > req.Position); at = at.Prev() {
		if e := at.Value.(*entry); !req.Records || req.Feed != resp.Feed || e.moved > req.Position {
			resp.Topics = append(resp.Topics, e.topic)
		}
	}
	return resp
}
