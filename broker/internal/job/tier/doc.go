// Package tier moves the sealed data of topics to an object store and reads it back.
//
// The store holds immutable objects:
//
//	data/<source>/<partition>/<base>-<generation>-<epoch>-<random>.log       batches, then their index
//	data/<source>/<partition>/<base>-<generation>-<epoch>-<random>.keys      the key index of that .log; may be replaced
//	data/<source>/<partition>/<base>-<generation>-<epoch>-<random>.page      a list of .log objects
//	data/<source>/<partition>/0…0-<generation>-<epoch>-<random>.manifest     pages, newest .log objects, producers
//	topics/<name>/<source>/<partition>/<generation>-<metadata offset>.head   a committed pointer, for restores
//	topics/<name>/<source>/<partition>/<recovery time>-<restores>.fence      shuts out an earlier owner
//	quarantine/<name>/<source>/<partition>/<generation>/<base>.log           batches that a mirror has voided
//
// With a key file each name ends in the id of its key; see package objstore. A ref holds the
// whole name, so from the pointer down no encrypted object can be replaced by a plain one.
//
// A .log that replaces one of another cluster has "--" and that one's source after <random>.
//
// A source is <cluster id>-<topic id>. The metadata holds each partition's pointer
// to its manifest, and only a compare-and-set under the leader's epoch moves it.
// Reads follow the pointer and never list the store.
//
// The leader works in this order: upload and verify, commit the pointer, write the
// head, trim the local log, delete unreferenced objects. The local log stays an
// ordinary log with a later start, so followers need to know nothing of the store.
package tier
