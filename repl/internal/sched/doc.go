// Package sched decides where and when the work of package repl runs: the clock,
// timers, worker pools, panic isolation, and each partition's phase in periodic work.
//
// A manual Runtime reads no clock and starts no goroutine. It runs spawned work
// in order of arrival when told to, so that a simulation can be repeated.
package sched
