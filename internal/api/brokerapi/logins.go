package brokerapi

import "github.com/teralog/teralog/wire"

// The actions of a LoginsRequest.
const (
	LoginsDescribe uint8 = iota
	LoginsOn
	LoginsOff
)

// A LoginsRequest shows or changes whether the cluster refuses brokers that do not require logins.
// Action is 0 to show it, 1 to turn it on and 2 to turn it off.
//
//wire:api 96
type LoginsRequest struct {
	Request wire.UUID // a repeat with the same id is answered like the first
	Action  uint8
}

// A LoginsResponse has the state after the request.
type LoginsResponse struct {
	Required bool
	Open     []wire.NodeID // the brokers that are not known to require logins
}

// A UserDelaysRequest asks the leader of a delay shard how many of its records will be delivered with a user's rights.
//
//wire:api 97
type UserDelaysRequest struct {
	Shard int32
	User  string
}

// A UserDelaysResponse counts the records of open transactions too.
type UserDelaysResponse struct {
	Pending int64
}
