package wire

// IntroduceRequest tells another node of the metadata cluster who asks. It goes
// to a node's peer listener, as RaftRequest and CommandRequest do.
//
//wire:api 12 memory=1
type IntroduceRequest struct {
	Node        NodeID
	Incarnation UUID // of its first data directory
}

// IntroduceResponse says who answers.
type IntroduceResponse struct {
	Incarnation UUID
	Fresh       bool // it holds nothing of any metadata yet
}

// RaftRequest carries messages of Raft, in the order in which they were sent.
// What they say is Raft's; they alias the request.
//
//wire:api 13 versions=0-1
//wire:since 1 ReplyTo
//wire:long Messages
type RaftRequest struct {
	Answer   bool // a response is wanted: without, there is none
	Messages [][]byte
	ReplyTo  string // from version 1: the sender's peer listener, or empty
}

// OneWay reports whether the request gets no response. Package rpc calls it.
func (m *RaftRequest) OneWay() bool { return !m.Answer }

// RaftResponse says that the messages were taken, and all before them.
type RaftResponse struct{}

// CommandRequest hands a change of the metadata on to the node that leads it.
// What it says is coord's; it aliases the request.
//
//wire:api 14 memory=1
type CommandRequest struct {
	Command []byte
}

// CommandResponse is what the command did, once it is committed.
type CommandResponse struct {
	Offset Offset // of the metadata entry that it rests on
	Topic  TopicID
	First  ProducerID
	Count  int64 // of producer ids
}
