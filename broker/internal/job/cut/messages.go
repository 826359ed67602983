package cut

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/wire"
)

// The actions of a wire.MirrorCutRequest that a source serves. Those from FirstStandbyAction
// on are for the brokers of the mirror's own cluster.
const (
	// Take has a Request, and returns a Response with the changed parts as data.
	Take uint8 = iota
	// ReadPages has ascending delay.PageIDs of one shard, and returns the first few pages as data.
	ReadPages
	step // between the source's brokers
	// readMore has a session's id, and returns the next of the changed parts as data.
	readMore
	// check has a session's id. It returns a time at which the source was still as in that cut, or 0.
	check
	// Watch has the Session of the last TopicChanges, if any, and returns the next.
	Watch

	FirstStandbyAction uint8 = 16
)

// A Request asks for a cut. That leaves out topics and groups for which the caller lacks
// the right, and topics that are copies themselves.
type Request struct {
	Topics []wire.TopicID
	// Patterns adds the new topics that match, and new topics of handlers. The mirror may not know of them yet.
	Patterns []string
	Groups   []string // patterns
	Have     []byte   // the hashes of the caller's parts

	// Paged asks for a session. Since names that of the caller's parts, which replaces Have if the broker knows it.
	Paged bool      `json:",omitzero"`
	Since wire.UUID `json:",omitzero"`
	// Holes allows parts with the holes of pages, and with cancellations that have not been taken.
	Holes bool `json:",omitzero"`
	// Partial allows a cut with Unavailable topics, and asks for its ties since the cut with the marks Base.
	Partial bool  `json:",omitzero"`
	Base    Marks `json:",omitempty"`
}

// A Response completes the parts that it comes with.
type Response struct {
	Time   int64    // in Unix milliseconds
	Kept   []byte   // for each hash of Have, 1 if the cut has that part
	Others TopicSet // that existed, and are not in the cut
	// Copies are the requested topics that are copies themselves. They grow without cuts.
	Copies []wire.TopicID `json:",omitempty"`

	// These respond to Partial, from feature.PartialCuts.
	Marks Marks     `json:",omitempty"`
	Ties  []txn.Tie `json:",omitempty"`
	// Unavailable names the topics that could not be cut. They are not among Others, and any parts of them are void.
	Unavailable map[wire.TopicID]string `json:",omitempty"`

	// With a session, the cut has the caller's first Compared parts except for Dropped, and Kept is empty.
	Session  wire.UUID `json:",omitzero"`
	Compared int       `json:",omitzero"`
	Dropped  []byte    `json:",omitempty"` // indexes, as varints
	Changed  int       `json:",omitzero"`  // parts in this response and those to readMore
}

// A TopicSet holds half of each topic's id, which suffices to tell a new topic and reveals no hidden one.
type TopicSet []byte

// Add is like append.
func (s TopicSet) Add(id wire.TopicID) TopicSet { return wire.Append32(s, uint32(id)) }

// Union leaves both sets as they are.
func (s TopicSet) Union(other TopicSet) TopicSet {
	has, all := s.Index(), slices.Clip(s)
	for r := wire.NewReader(other); r.Left() >= 4; {
		if id := wire.TopicID(r.U32()); !has(id) {
			all = all.Add(id)
		}
	}
	return all
}

// Index returns a function that reports true for every topic that has been added.
func (s TopicSet) Index() (mayHave func(wire.TopicID) bool) {
	halves := make(map[uint32]bool, len(s)/4)
	for r := wire.NewReader(s); r.Left() >= 4; {
		halves[r.U32()] = true
	}
	return func(id wire.TopicID) bool { return halves[uint32(id)] }
}

// NewRequest encodes a request.
func NewRequest(action uint8, body any, data ...[]byte) *wire.MirrorCutRequest {
	r := NewResponse(body, data...)
	return &wire.MirrorCutRequest{Action: action, Body: r.Body, Data: r.Data}
}

// NewResponse encodes a response.
func NewResponse(body any, data ...[]byte) *wire.MirrorCutResponse {
	text, err := json.Marshal(body)
	if err != nil {
		panic(fmt.Sprintf("BUG: encode %T: %v", body, err))
	}
	size := 0
	for _, b := range data {
		size += len(b) + binary.MaxVarintLen32
	}
	r := &wire.MirrorCutResponse{Body: text, Data: slices.Grow([]byte(nil), size)}
	for _, b := range data {
		r.Data = wire.AppendBytes(r.Data, b)
	}
	return r
}

// Decode reads a message's Body into v, unless that is nil, and splits its Data.
func Decode(body, data []byte, v any) (pieces [][]byte, err error) {
	r := wire.NewReader(data)
	for r.Left() > 0 && r.Err() == nil {
		pieces = append(pieces, r.Bytes())
	}
	if err = r.Err(); err == nil && v != nil {
		err = json.Unmarshal(body, v)
	}
	if err != nil {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "a message about a cut is malformed: %.200v", err)
	}
	return pieces, nil
}

// MatchesTopic reports whether one of a mirror's topic patterns matches.
func MatchesTopic(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, name) // checked when the mirror was created
		return ok
	})
}

// MatchesGroup also honours the classes and escapes that stored patterns may have.
func MatchesGroup(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, name) // a malformed class stands for itself
		return ok || matchWildcards([]rune(pattern), []rune(name))
	})
}

// matchWildcards gives only * and ? a meaning, since a group's name may hold any character.
func matchWildcards(pattern, name []rune) bool {
	p, afterStar, starEnd := 0, -1, 0
	for n := 0; n < len(name); {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			p, afterStar, starEnd = p+1, p+1, n
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == name[n]):
			p, n = p+1, n+1
		case afterStar >= 0:
			p, n, starEnd = afterStar, starEnd+1, starEnd+1
		default:
			return false
		}
	}
	return strings.Trim(string(pattern[p:]), "*") == ""
}
