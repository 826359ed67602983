// Package transport moves length-prefixed frames over one connection. It knows
// nothing of their content: headers, Hello, correlation, read deadlines and memory
// budgets belong to package rpc, whose Conn and Server are built on it.
//
//	FrameReader    cuts the incoming bytes into frames
//	SendQueue      sends buffers and file ranges in order
//	Gate           holds them back until an event, such as a flush
//	Socket         non-blocking system calls, or a fallback to net.Conn
//	TLSConn        TLS whose writes need not block
//	ReadLoops      epoll loops that read for many busy connections
//	PreHandshake   limits the connections that have not identified themselves
//
// # Who reads
//
// A connection has at most one reader at a time, chosen by package rpc. Only the
// reader uses the FrameReader and calls Socket.Ended and Socket.Linger. After the TLS
// handshake, FrameReader.Fill is the only call that waits for a frame. A partial
// frame stays in the FrameReader, so the role can move between goroutines.
//
//	server  the connection's goroutine (rpc/serverconn.go), or a read loop
//	        that it has lent the role to (rpc/serverconn_loop.go)
//	client  a caller waiting in Do, or else a goroutine that runs while responses
//	        are due (rpc/reading.go)
//
// # Who writes
//
// Any goroutine may push to the SendQueue, but only its writer sends. Push and
// TryAcquire make their caller the writer if there is none. The writer must then
// call Flush or FlushAsync, once:
//
//	         Push, TryAcquire            FlushAsync, or Flush would block
//	no writer ───────────────▶ caller ───────────────────────────────▶ background goroutine
//	    ▲                         │ Flush emptied the queue                  │ queue empty
//	    └─────────────────────────┴──────────────────────────────────────────┘
//
// Only the background goroutine waits at the Gate, or for a peer to accept frames.
// Package rpc uses the queue in four ways:
//
//	client request               Push, Flush
//	response while the server's  the reader calls TryAcquire before a round of requests
//	reader handles requests      and Flush after it, so their responses share writes
//	response of an event loop    Push inside the iteration, Flush after it
//	other later response         Push, then Flush if the responder can afford a system
//	                             call, and otherwise FlushAsync
//
// The Kafka listener queues its produce responses likewise. It sends the others with
// Socket.WriteAll and Socket.WriteFile, once the queue is empty.
//
// # Invariants
//
//   - A queue that is not empty has a writer: the writer finds the queue empty and
//     gives up its role in one step under the mutex.
//   - Messages are sent in the order pushed and never interleave. Each is released
//     exactly once, sent or not. The connection's limit on requests in flight bounds
//     the queue.
//   - No byte of a request has been sent unless its Ticket is Started.
//   - A FrameReader that waits between frames holds no buffer, and an empty SendQueue
//     has no goroutine.
package transport
