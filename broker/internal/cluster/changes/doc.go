// Package changes tells services which topics need their attention, so that idle ones cost nothing.
//
//	about                           use
//	a local replica                 repl.Watch
//	the metadata                    coord.Image.TopicChanges, or a Selection
//	a topic's logs on any broker    a Cursor of the Feed
//
// A Cursor may name a topic that has not changed. It never omits one that has, since it
// says so when a broker could not be asked.
//
// While nothing changes, a Cursor asks only one broker, whose relay asks the others on behalf of all
// cursors. If that fails, the Cursor asks them itself.
package changes
