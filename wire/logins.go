package wire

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
	Request UUID // a repeat with the same id is answered like the first
	Action  uint8
}

// A LoginsResponse has the state after the request.
type LoginsResponse struct {
	Required bool
	Open     []NodeID // the brokers that are not known to require logins
}
