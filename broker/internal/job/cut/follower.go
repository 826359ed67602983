package cut

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// maxHave is how many hashes fit a request beside its topics. No cut within MaxBytes has more parts.
const maxHave = 128 << 10

var errResponse = errors.New("the source's response does not fit the previous cut")

// An Ask sends the body of one of Actions to the source, and decodes the response. Until it fails, it should use the same broker.
type Ask func(body, result any) (data [][]byte, err error)

// A Follower assembles one mirror's successive cuts. The zero value has none. It is not safe for concurrent use.
type Follower struct {
	// These describe the latest cut. A topic that has not changed is the same as in the cut before.
	Topics   cow.Map[wire.TopicID, *State]
	Others   Set  // see Response
	Same     bool // no topic has changed
	Received int  // parts

	size     int
	compared []Part  // those that the source compares by their hashes
	cursor   *Cursor // nil unless it was an Increment
	asked    Set
	session  wire.UUID
	current  bool // the broker is expected to know session
}

// HasSession reports whether the source kept one for the latest cut. Only such a source serves a WatchRequest.
func (f *Follower) HasSession() bool { return f.session != wire.UUID{} }

// Redirected says that the next request may reach another broker.
func (f *Follower) Redirected() { f.current = false }

// Take asks for the next cut of some topics. After an error, the latest cut is as it was.
func (f *Follower) Take(ask Ask, topics Set, req Request) (resp Response, err error) {
	sent := f.complete(req, topics)
	data, err := ask(sent, &resp)
	if errors.Is(err, wire.CodeInvalidRequest) { // it may be too large
		f.cursor, f.compared = nil, nil
	}
	if err != nil {
		return resp, err
	}
	f.current = false
	continued := sent.Session != wire.UUID{}
	if resp.NoSession && continued {
		return f.Take(ask, topics, req)
	}
	parts, err := readParts(ask, resp.Increment, data)
	if err != nil {
		return resp, err
	}
	next := &Follower{Topics: cow.Fork(f.Topics), Same: true, Received: len(parts), size: f.size, asked: topics}
	if err := next.assemble(f, resp, parts); err != nil {
		f.cursor = nil
		return resp, err
	}
	others := SetChange{Added: ReadHalves(resp.Others)}
	if continued && resp.Increment != nil {
		others.Removed = ReadHalves(resp.Increment.NoOthers)
	} else {
		others = SetOf(others.Added...).Since(f.Others)
	}
	next.Others = f.Others.Apply(others)
	*f = *next
	return resp, nil
}

// complete adds to a request what f has.
func (f *Follower) complete(req Request, topics Set) Request {
	req.Incremental, req.Holes, req.Partial = true, true, true
	for _, p := range f.compared[:min(len(f.compared), maxHave)] {
		req.Have = append(req.Have, p.header().Hash[:]...)
	}
	var asked Set
	switch {
	case f.cursor == nil:
	case f.current:
		req.Cursor, req.Session, asked = *f.cursor, f.session, f.asked
	default:
		var known []wire.TopicID
		for t := range cow.Values(f.Topics) {
			known = append(known, t.Topic)
		}
		req.Cursor, req.Known = *f.cursor, SetOf(known...).Since(topics)
	}
	change := topics.Since(asked)
	req.Topics, req.Removed = change.Added, change.Removed
	return req
}

// readParts returns those of a response, and of its further pages. inc may be nil.
func readParts(ask Ask, inc *Increment, data [][]byte) (parts []Part, _ error) {
	for inc != nil && len(data) < inc.Parts {
		more, err := ask(moreRequest(inc.Session), nil)
		if err != nil || len(more) == 0 || sizeOf(data) > maxPagedBytes {
			return nil, cmp.Or(err, errResponse)
		}
		data = append(data, more...)
	}
	for _, encoded := range data {
		p, err := ParsePart(slices.Clone(encoded)) // it may outlast the rest of the response
		if err != nil {
			return nil, err
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// assemble turns the topics of old into those of a response.
func (f *Follower) assemble(old *Follower, resp Response, parts []Part) error {
	if len(resp.Kept) > len(old.compared) || resp.NoSession {
		return errResponse
	}
	for i, kept := range resp.Kept {
		if kept == 1 {
			parts = append(parts, old.compared[i])
		}
	}
	inc, changes := resp.Increment, byTopic(parts)
	if inc == nil || old.cursor == nil {
		for t := range cow.Values(old.Topics) {
			if changes[t.Topic] == nil {
				f.put(t.Topic, nil)
			}
		}
	}
	if inc != nil {
		f.compared = slices.Clone(slices.DeleteFunc(parts, func(p Part) bool { return !isDelayed(p.header().Encoded) }))
		f.cursor, f.session, f.current = &inc.Cursor, inc.Session, inc.Session != wire.UUID{}
		return f.update(inc, changes, old.compared)
	}
	f.compared = parts // a source below feature level 5 sends whole cuts
	topics, err := States(parts)
	for _, t := range topics {
		f.put(t.Topic, t)
	}
	return err
}

// update applies an increment. The topics of the outdated parts may have changed without getting any.
func (f *Follower) update(inc *Increment, changes map[wire.TopicID][]Part, outdated []Part) error {
	for _, id := range inc.Dropped {
		f.put(id, nil)
	}
	due := slices.Collect(maps.Keys(changes))
	for _, p := range outdated {
		if id := p.header().Topic; cow.Get(f.Topics, id) != nil {
			due = append(due, id)
		}
	}
	shards := len(inc.Cursor.Groups)
	void := func(p *GroupPart) bool {
		return shards == 0 || slices.Contains(inc.WholeShards, wire.ShardOf(p.Group, shards))
	}
	if len(inc.WholeShards) > 0 {
		for t := range cow.Values(f.Topics) {
			if slices.ContainsFunc(t.Groups, void) {
				due = append(due, t.Topic)
			}
		}
	}
	for _, id := range Distinct(due) {
		t, err := cmp.Or(cow.Get(f.Topics, id), new(State)).updated(changes[id], void)
		if err != nil {
			return err
		}
		f.put(id, t)
	}
	if f.size > maxPagedBytes {
		return tooLarge("a cut", maxPagedBytes)
	}
	return nil
}

// put takes nil to remove a topic.
func (f *Follower) put(id wire.TopicID, t *State) {
	old := cow.Get(f.Topics, id)
	if SameParts(old.Parts(), t.Parts()) {
		return
	}
	cow.Set(&f.Topics, id, t)
	f.size, f.Same = f.size+t.Size()-old.Size(), false
}

// Check returns a time of the source, after the call, at which that was still as in the latest cut; 0 if it cannot tell.
func (f *Follower) Check(ask Ask) (at int64, err error) {
	if f.current {
		_, err = ask(checkRequest(f.session), &at)
	}
	return at, err
}
