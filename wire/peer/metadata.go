package peer

import "github.com/teralog/teralog/wire"

// IntroduceRequest identifies the sender to another node of the metadata cluster.
//
//wire:api 12 memory=1
type IntroduceRequest struct {
	Node        wire.NodeID
	Incarnation wire.UUID // of its first data directory
}

// IntroduceResponse identifies the responding node.
type IntroduceResponse struct {
	Incarnation wire.UUID
	Fresh       bool // it has no metadata yet
}

// RaftRequest carries messages of Raft, in the order in which they were sent.
// They are encoded as in raft/codec.go, and alias the request.
//
//wire:api 13 versions=0-1
//wire:since 1 ReplyTo
//wire:long Messages
type RaftRequest struct {
	Answer   bool // a response is wanted: without, there is none
	Messages [][]byte
	ReplyTo  string // from version 1, with Answer: the sender's peer address, for a receiver whose metadata lacks it
}

// OneWay reports whether the request gets no response. Package rpc calls it.
func (m *RaftRequest) OneWay() bool { return !m.Answer }

// RaftResponse confirms only the receipt of the messages, and of all before them.
type RaftResponse struct{}

// CommandRequest forwards a change of the metadata to the controller.
// Package coord defines Command, which aliases the request.
//
//wire:api 14 memory=1
type CommandRequest struct {
	Command []byte
}

// CommandResponse is what the command did, once it is committed.
type CommandResponse struct {
	Offset wire.Offset // of the metadata entry that it rests on
	Topic  wire.TopicID
	First  wire.ProducerID
	Count  int64 // of producer ids
}

// PullMetadataRequest asks a voter for committed metadata, on behalf of a broker
// that does not vote. Package coord defines Body, which aliases the request.
// With a Body that begins with "TLG", two brokers exchange their generations of recovery instead.
//
//wire:api 16 memory=1
type PullMetadataRequest struct {
	Body []byte
}

// PullMetadataResponse carries entries or part of a snapshot. Body aliases the
// response.
type PullMetadataResponse struct {
	Body []byte
}
