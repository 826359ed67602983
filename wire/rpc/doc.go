// Package rpc carries the messages of package wire over connections, for clients
// and brokers alike. Package transport, below it, moves the bytes.
//
//	Conn       the client's end: Dial, Hello, login, pipelined requests
//	Server     accepts connections, enforces their limits, and runs a Handler
//	Call       one request on the server, and the way to respond to it
//	CallLocal  a call within the process, without a connection
//	MemNet     an in-memory network with faults, for tests and the simulator
//
// Of the messages it knows Hello, Authenticate, Produce and Fetch. Any other request
// that gets no response says so with a method OneWay() bool.
//
// # Frames
//
//	request   | size u32 | api u16 | version u16 | correlation u32 | flags u32 | body |
//	response  | size u32 | correlation u32 | code u16 | flags u16 | throttleMillis u32 | body |
//
// Integers are little-endian. size counts what follows it. A body is a wire.Message,
// except that a response whose code is not 0 has one string, the error message.
//
// # Invariants
//
//   - Hello is the first request of a connection, and fixes the version of each API.
//   - Responses come in any order; the correlation number pairs them with requests.
//   - Each call of a Conn ends exactly once. After wire.ErrNotSent the request has had no
//     effect; after wire.ErrConnLost or a timeout its outcome is unknown.
//   - A Handler does not block, and ends each Call exactly once.
//   - A request's bytes are charged to the connection's and the process's budgets
//     until its Call drops the body. A request that does not fit gets BUSY.
//   - An idle server connection holds one goroutine and no buffer.
package rpc
