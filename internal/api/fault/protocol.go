package fault

import "github.com/teralog/teralog/wire"

// A Host runs the brokers of a cluster that accepts faults.
type Host interface {
	// Kill ends the calling broker as SIGKILL does, without waiting for its goroutines.
	Kill()
	// Restart starts another broker unless it runs. It need not wait for it.
	Restart(node wire.NodeID) error
}

// Enable gives a *broker.Env a Host. Package broker sets it.
var Enable func(env any, h Host)

// Action is the action of a wire.ManageRequest whose body is a Request. The response is a Status.
const Action = "fault"

// An Op is what a Request does. Each may be repeated.
type Op string

// The operations, with the fields that they use.
const (
	OpStatus     Op = "status"
	OpAdd        Op = "add"         // Fault
	OpClear      Op = "clear"       // see State.Clear
	OpAdvance    Op = "advance"     // Millis
	OpResetClock Op = "reset-clock" // to the real time
	OpRelease    Op = "release"     // Millis: deliver the delayed records due by then, and report Delays
	OpKill       Op = "kill"        // there is no response
	OpRestart    Op = "restart"     // Node
)

// A Request is sent to one broker.
type Request struct {
	Op     Op
	Token  string // the same in repetitions
	Fault  Fault
	Millis int64
	Node   wire.NodeID
}

// A Status is one broker's view after a request. It includes all metadata committed before.
type Status struct {
	State
	Wall    int64 // its real time, in Unix milliseconds
	Live    []wire.NodeID
	Down    []wire.NodeID
	Voters  []wire.NodeID
	Epochs  map[wire.NodeID]int64 // of the live brokers; a restart changes it
	Lagging int                   // replicas on live brokers that are out of sync
	Delays  Delays
}

// Delays is a broker's progress with delayed records.
type Delays struct {
	Shards, Served int // in the cluster, and coordinated by this broker
	Due            int // partitions that have yet to get due records

	// By partition of a delay topic: the stable end of those that this broker leads, and
	// the offset up to which its coordinators have taken the records.
	Ends, Taken map[string]wire.Offset
}
