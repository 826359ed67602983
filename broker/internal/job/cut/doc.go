// Package cut takes consistent cuts of a cluster for the mirrors that copy it.
//
// A cut names an end for each partition of some topics, and has the group offsets and the pending
// delayed records that belong with those ends. Every transaction is in it whole or not at all, no
// offset is ahead of what its consumer wrote before the commit, and each delayed record is either
// pending or below its partition's end.
//
// The broker that a mirror asks drives the cut (driver.go). Every leader finishes a round
// (share.go) before any begins the next:
//
//  1. survey: the leaders are ready, and note where their logs start.
//  2. hold: no commit is decided, and earlier ones get their markers.
//  3. groups: the group offsets are noted.
//  4. delays: so are the pending records, and no release begins.
//  5. ends: so are the log ends, and whether they include the releases under way.
//  6. finish: the holds end, and must have lasted. The leaders respond once their part is replicated.
//
// A barrier then shows that none of the leaders was deposed. No step relies on a clock, and
// the source stores no cut. A cut is a set of parts (part.go).
//
// A cut leaves out the topics in which a partition has no leader or a new one, or is not ready or not replicated.
// Every cut also says which topics transactions have tied together, so that a standby can use the rest (partial.go).
//
// The mirror's Follower has the last cut, and a Cursor into the changes of each leader and group coordinator. Those
// report only what has changed since (changed.go), or all that they have if they have restarted. Only the pending
// delayed records are listed each time. A topic that a cut has left out is reported whole when it returns.
//
// The driver keeps its choice of topics (selection.go) in a session (session.go), and the leaders keep theirs (scope.go). Either
// may be lost at any time, which costs a list of the topics. A session also lets a Follower get a cut of many
// responses, and learn without any round that nothing has changed (check.go).
// A session of the same kind tells a mirror which topics have other settings (watch.go).
package cut
