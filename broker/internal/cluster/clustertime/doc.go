// Package clustertime gives a broker a wall time that one wrong clock cannot falsify.
// Every mem.Now in a broker comes from here.
//
// Heartbeats carry the machines' clocks, and the cluster time is their median. A broker
// whose machine is within a second of it uses that machine's clock unchanged; any other
// adds a correction. A broker that hears no peer ignores steps of its machine's clock.
// A step of all clocks that it hears applies at once, and that of a majority after ten minutes.
//
// One or two clocks cannot outvote a wrong one, and all may be wrong together. So when
// the time moves ahead without any broker having seen it pass, that span becomes a
// mem.Gap, in which nothing ages. Gaps are stored, and spread with the heartbeats.
//
// Invariants:
//
//   - A broker opens no replica before it has compared its clock; see Clock.TrySettle.
//   - The stored time and gaps are written together. If a write is lost, the next start
//     finds the gap again.
//
// The files, by job:
//
//	agreement  the state machine that chooses the time
//	steps      the time between a step of the clocks and its adoption
//	machine    this machine's time
//	gaps       merging and bounding the gaps
//	clock      the concurrent front
//	file       what survives a restart
//	health     what operators are told
package clustertime
