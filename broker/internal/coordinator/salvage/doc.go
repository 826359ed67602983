// Package salvage removes damage that no replica can repair from a coordinator's
// log, on an operator's request.
//
// It rewrites each damaged segment from the batches that are intact on any replica,
// with empty batches in place of the rest. Offsets stay as they are, so the log looks
// compacted: it loads, compacts, and serves as a donor for damaged followers.
//
// The loss is committed to the metadata before the new segments are swapped in.
// A crash in between leaves the damage, and the request can be repeated. In the
// other order, a coordinator could serve without knowing that it has lost state.
package salvage
