package wire

import "context"

// Attend returns false, which tells the caller that a goroutine reads the responses.
//
// Deprecated: wait for the callbacks of Go instead.
func (c *Conn) Attend() bool { return false }

// Offered returns a channel that is never ready.
//
// Deprecated: see Attend.
func (c *Conn) Offered() <-chan struct{} { return nil }

// ReadUntil does nothing. It was valid only after Attend returned true.
//
// Deprecated: see Attend.
func (c *Conn) ReadUntil(ctx context.Context, over func() bool) {}

// Interrupt does nothing.
//
// Deprecated: see Attend.
func (c *Conn) Interrupt() {}

// Resume does nothing.
//
// Deprecated: see Attend.
func (c *Conn) Resume() {}
