// Package task lets sequential code wait, fan out and back off, both in a real broker and
// deterministically in the simulator.
//
// A long job is a [Coro]: a coroutine that runs as a series of jobs of an [Executor], one from each
// wait to the next. It holds no worker while it waits, and the simulator schedules it like any other
// job. On a serial executor it needs no locks, but shared state may change during every call that
// takes the Coro.
//
// Code that blocks on sockets needs a goroutine instead. It uses [Go], [Block] and [AwaitClose],
// which a [Simulator] can take over. [Sleep] and [Parallel] are for code that is never simulated.
package task
