// Package liveness decides which brokers are alive, and which of them cannot do
// all of their work.
//
// Every broker keeps one heartbeat request outstanding to every broker, except on resting links. A response
// lists what its sender cannot reach or write, so a new controller has the evidence
// already and needs no grace period. The controller fences a broker when
//
//   - two dials in a row are refused, or another process responds;
//   - a majority of the voters, itself included, heard nothing for the timeout;
//   - the link between the two has been broken for 1.5 s longer;
//   - the broker applied no metadata for 10 s.
//
// It demotes one end of any other broken link, a broker whose client port no other
// voter reaches, and one with a full or stalled disk. It resigns if another voter
// has better links. Each broker also judges whether its own metadata is stale.
//
// Responses to voters also carry delays. The controller demotes a broker whose delays are
// steadily far longer than those among its peers, and resigns if that is itself.
//
// A link between two non-voters rests while it carries no records and no late request. It then gets a
// heartbeat only in turn, one link a second. A broker with any doubt wakes all of its links.
//
// Time is counted in the ticks that the detector actually ran, so a broker that
// was paused does not blame the others. Safety never depends on these verdicts.
//
// The files, by job:
//
//	detector  the loop: sends polls and submits commands
//	session   the evidence on one broker
//	ports     the evidence on its client ports
//	rest      which links need no heartbeats
//	verdict   fencing, resignation and staleness
//	demotion  broken links, ports and disks
//	measure   this broker's delays and hung disks
//	series    what makes a delay steady, and the distance of a link
//	compare   one broker's delays against its peers'
//	survey    the delays of all links, sorted once for all comparisons
//	trial     whether the peers could carry its load
//	slow      when a slow broker is demoted, and when it returns
//	evidence  the figures behind a demotion
//	health    what operators are told
package liveness
