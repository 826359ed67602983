package peer

import "github.com/teralog/teralog/wire"

// A ChangesRequest asks a broker in which topics it has seen activity since an earlier response:
// a change of their logs, delayed records or backlog groups.
//
//wire:api 82 memory=1
type ChangesRequest struct {
	Feed     wire.UUID // of that response; with another, the broker starts from the beginning
	Position int64
	Relay    bool // asks only for Feeds
	Records  bool // leaves out the topics whose logs have kept their epochs and offsets
}

// A ChangesResponse lists each topic once.
//
//wire:long Topics
type ChangesResponse struct {
	Feed     wire.UUID // new at each start of the broker
	Position int64
	Topics   []wire.TopicID
	Feeds    []FeedPosition // of the brokers in service, by node; empty if one did not respond
}

// A FeedPosition is how far a broker's feed has come.
type FeedPosition struct {
	Feed     wire.UUID
	Position int64
}
