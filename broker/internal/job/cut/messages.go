package cut

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/action"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Actions are the released actions of a wire.MirrorCutRequest that a source serves.
// Package checkpoint has those between the brokers of a standby.
var Actions = action.Table[uint8]{0: Request{}, 1: PagesRequest{}, 2: order{}, 3: moreRequest{}, 4: checkRequest{}, 5: WatchRequest{}}

type (
	// A PagesRequest names ascending pages of one shard. The response has the first few as data.
	PagesRequest []delay.PageID
	// A moreRequest names a session. The response has the next of its changed parts as data.
	moreRequest wire.UUID
	// A checkRequest names a session. The response is a time at which the source was still as in its cut, or 0.
	checkRequest wire.UUID
	// A WatchRequest has the Session of the last TopicChanges, if any. The response is the next.
	WatchRequest wire.UUID
)

// A Request asks for a cut, and gets a Response with the changed parts as data. The cut leaves out topics and groups for which the caller lacks
// the right, and topics that are copies themselves.
type Request struct {
	Topics []wire.TopicID
	// Patterns adds the new topics that match, and new topics of handlers. The mirror may not know of them yet.
	Patterns []string
	Groups   []string // patterns
	Have     []byte   // the hashes of the caller's parts

	// Incremental, Holes and Partial are always set. A source of 0.7.0 takes a lesser cut without
	// them, and a standby of 0.7.0 leaves them out below feature level 5.
	Incremental bool   `json:",omitzero"`
	Cursor      Cursor `json:",omitzero"`
	// Session, if set, stands for the last request's topics, which Topics and Removed then change. It also
	// stands for Known, which leads from Topics to those in the cut of the Cursor.
	Session wire.UUID      `json:",omitzero"`
	Removed []wire.TopicID `json:",omitempty"`
	Known   SetChange      `json:",omitzero"`
	Holes   bool           `json:",omitzero"`
	Partial bool           `json:",omitzero"`
	// Base has the marks of the cut since which the response lists the ties.
	Base Marks `json:",omitempty"`
}

// A Response completes the parts that it comes with.
type Response struct {
	Time   int64  // in Unix milliseconds
	Kept   []byte // for each hash of Have, 1 if the cut has that part
	Others []byte // the halves of the topics that existed, and are not in the cut
	// Copies are the requested topics that are copies themselves. They grow without cuts.
	Copies []wire.TopicID `json:",omitempty"`

	// A source below feature level 5 sets none of these, and no Increment.
	Marks Marks     `json:",omitempty"`
	Ties  []txn.Tie `json:",omitempty"`
	// Unavailable names the topics that could not be cut. They are not among Others.
	Unavailable map[wire.TopicID]string `json:",omitempty"`

	Increment *Increment `json:",omitempty"`
	NoSession bool       `json:",omitzero"` // the request's is unknown, and nothing else is set
}

// A Cursor says up to where a Follower knows the source's changes. Any of its brokers can continue from it.
type Cursor struct {
	Terms  []byte                            // under which the groups were chosen
	Logs   map[wire.NodeID]peer.FeedPosition // by leader
	Groups map[int32]group.SnapshotMark      // by shard
}

// An Increment makes a Response the difference from the cut of the request's Cursor.
//
// A TopicPart or GroupPart then replaces the one before, and each End that of its partition.
// A GroupPart without offsets is a deletion. An End has a negative
// Start if that stays. Only the parts of delayed records are complete, and are compared with Request.Have.
type Increment struct {
	Cursor      Cursor
	Dropped     []wire.TopicID `json:",omitempty"` // with all their parts
	WholeShards []int32        `json:",omitempty"` // of @groups; their groups' earlier parts are void
	// If the request has named a session, Response.Others has only the added topics, and NoOthers the removed ones.
	NoOthers []byte `json:",omitempty"`

	Session wire.UUID `json:",omitzero"`
	Parts   int       // in this response and those to a moreRequest
}

// NewRequest encodes the body of one of some actions.
func NewRequest(actions action.Table[uint8], body any, data ...[]byte) *wire.MirrorCutRequest {
	r := NewResponse(body, data...)
	return &wire.MirrorCutRequest{Action: actions.Selector(body), Body: r.Body, Data: r.Data}
}

// ParseRequest is the inverse of NewRequest.
func ParseRequest(actions action.Table[uint8], req *wire.MirrorCutRequest) (body any, data [][]byte, err error) {
	if body, err = actions.Decode(req.Action, req.Body); err != nil {
		return nil, nil, malformed(err)
	}
	data, err = Decode(nil, req.Data, nil)
	return body, data, err
}

func malformed(err error) error {
	return wire.Errorf(wire.CodeInvalidRequest, "a message about a cut is malformed: %.200v", err)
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
		return nil, malformed(err)
	}
	return pieces, nil
}
