package mem

import "context"

// Calm waits for ctx to end.
//
// Deprecated: the runtime is not tuned. Set GOMAXPROCS instead.
func Calm(ctx context.Context, kept int, work func() int64) { <-ctx.Done() }

// CollectRarely waits for ctx to end.
//
// Deprecated: the collector is not tuned. Set GOGC instead.
func CollectRarely(ctx context.Context, work func() int64) { <-ctx.Done() }

// Bulk waits for ctx to end.
//
// Deprecated: scheduling is left to the kernel.
func Bulk(ctx context.Context, traffic func() Traffic) { <-ctx.Done() }

// Traffic is the argument of Bulk.
//
// Deprecated: Bulk ignores it.
type Traffic struct{ In, Out Flow }

// A Flow is one direction of Traffic.
//
// Deprecated: Bulk ignores it.
type Flow struct{ Requests, Bytes int64 }

// Prompt does nothing.
//
// Deprecated: scheduling is left to the kernel.
func Prompt() error { return nil }

// Yield does nothing.
//
// Deprecated: scheduling is left to the kernel.
func Yield() {}

// StepAside returns false.
//
// Deprecated: scheduling is left to the kernel.
func StepAside(from int) bool { return false }
