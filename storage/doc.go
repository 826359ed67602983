// Package storage keeps partitions on disk: the segments, recovery and retention of
// one Log, and the data directory, Dir, that holds many.
//
// It does not replicate or compute a high watermark, and each read takes its upper
// bound as an argument. It does store the value given to Log.SetHighWatermark: each
// recovery point records it, and a producer snapshot at or below it is kept for
// truncations. Log.Stable derives the last stable offset from a high watermark.
//
// This package does the I/O and orders it. The packages under internal hold state
// and rules, and open no file:
//
//	index      offset and time indexes
//	producer   sequences, transactions and their snapshots
//	pagecache  verified ranges, drop-behind, eviction and preallocation
//	statefile  encodings of the small state files; how the last run ended
//	journal    the format of the journal's files
//	keymap     the newest offset of each key, for compaction
//
// # Files of a data directory
//
//	lock              held by the process that uses the directory
//	identity        * node, cluster and directory id; its version is the feature level
//	siblings        * in the node's first directory: the ids of all that it has used
//	origin          * its own creation time, which reveals a copied directory
//	restored          created by an operator after restoring a snapshot
//	running         * this start's number, the boot and cache ids, and whether there is a journal
//	clean           * a clean shutdown: the start's number and every log's end
//	failed          * an fsync failed, so the page cache cannot be trusted
//	recovery-points * every log's recovery point and high watermark
//	inventory       * the logs that may have taken records
//	scrub           * the scrub's progress
//	reserve           64 MiB for metadata, starts, deletes and trims on a full disk
//	journal-0, -1     copies of recent small appends; absent after a clean shutdown
//	topics/           <topic>/partition-0003/ for each partition
//	internal/         the same for topics with reserved ids
//	metadata/         the metadata log
//	moving/           partitions being copied from another directory
//	deleted/          partitions waiting to be unlinked
//	orphans/          partitions that the metadata does not list
//	quarantine/       bytes that recovery or a rewind cut off
//
// # Files of a partition
//
//	<offset>.log              batches, named by base offset in 20 digits
//	<offset>.index            an entry for every 4 KiB of log
//	<offset>.timeindex        the same entries, by event time and append time
//	<offset>.keys             the key index, if the topic has one (keyindex.go)
//	<offset>.producers      * the producer state at that offset
//	<offset>.txnindex       * aborted transactions, from that marker on
//	partition-manifest      * which partition this is
//	leader-epoch-checkpoint * each leader epoch and its first offset
//	compaction-checkpoint   * how far the log is compacted, and since when
//	log-start               * how far a replica has deleted segments on purpose
//	log-restart             * an unfinished replacement of the log by an empty one
//	untrusted                 records may be missing, and the controller does not know
//	sync-mode                 only flushed records were counted as replicated
//	journal-from-<round>      a fence: earlier rounds of the journal are void for this log
//	replay-due                the producer state lacks repaired batches
//	next-segment.tmp          the preallocated file of the next segment
//	….swap                    a rewritten segment that is replacing others (swap.go)
//
// Other packages keep files here too, such as the broker's events.jsonl and Raft's
// vote. Files that end in .tmp are removed at the next start.
//
// Only the last segment, the active one, is appended to. The others are sealed, and
// are only removed, replaced whole, or cut by a truncation.
//
// Files marked * have a checksum and are replaced atomically by ReplaceFile. A damaged
// identity prevents the start, and a damaged manifest the use of that partition. If
// clean or running is damaged, the shutdown counts as unclean. Without
// recovery-points, logs are scanned from their start.
//
//	running  clean of that start  failed  both ids  meaning
//	yes      yes                  no      any       clean: logs end where it says
//	yes      no                   no      equal     process crash: unsynced bytes survive
//	any other combination                           unsynced bytes may be lost
//
// The last case stays recorded in running until Dir.Recovered, so that a crash during
// recovery does not look like the second one.
//
// Index entries are written in whole pages, and the rest at each recovery point, roll
// and shutdown. Index files are mapped read-only on first use. They are never
// shortened, since readers may have them mapped: a truncation creates new ones.
//
// # Concurrency
//
// A Log has one owner, which appends, publishes an immutable View after each append,
// and decides on rolls, truncation and retention. Readers need only a View. Flush,
// WriteBack and Checkpoint.Run work beside the owner. A segment's files stay open
// until the last Range over them is done, even if the segment is deleted.
//
// # Order of durability
//
//   - Create: the folder's name, the first segment, and last the manifest.
//   - Delete and Orphan: one rename, then the new parent, then the old one.
//   - Flush: .log files, oldest first, then the folder if a name in it is new.
//   - Journal: its files, then running, then rounds. A file is reused after its segments
//     and then its header are synced. Before a journaled segment changes: the log's
//     segments, then its fence. The file is zeroed later.
//   - Recovery point: a flush, the indexes, the transaction index, the producer
//     snapshot, the epochs, the folder, then recovery-points. The snapshot follows
//     the log so that it never describes lost batches. A Progress moves a point within
//     its segment: a flush or a journal round, then recovery-points.
//   - Trim and retention: the new start in recovery-points, then the unlink.
//   - Truncation: later segments, last one first, then the cut, then fsyncs. Only
//     then is a new batch written at those offsets.
//
// # Recovery
//
// Every byte below a recovery point was fsynced before the point was written.
//
//  1. Lock the directory. Refuse one of another node or cluster, and one that has
//     partitions but no identity (dir.go, identity.go).
//  2. Read clean and running, write a new running, remove clean, fsync (running.go).
//     Write the journal into the segments, fsync them, remove it (journal_replay.go).
//  3. Finish interrupted swaps. Remove temporaries, indexes without a log, and
//     segments below the start. Adopt the segments below the recovery point by their
//     index trailers. After a clean shutdown only compare the last batch's header; a
//     different one is damage. Otherwise fsync what lies above the point, drop it from
//     the page cache, and check each batch's header, CRC, partition, offset and epoch
//     (recover.go).
//  4. Bad bytes above the point are a torn tail: copy them to quarantine, remove later
//     segments, last one first, and cut the file (cut.go). Trailing zeros are not
//     kept. In an always-synced log, bad bytes are damage instead if a later batch was
//     appended after a flush that covered them (synced.go).
//  5. Bad or missing bytes below the point are damage. Nothing is cut: the range is
//     marked, the rest is served, and its offsets are never reused.
//  6. Keep the indexes that match their trailer or the recovery point, and rebuild the
//     others from batch headers. Move epochs beyond the log end to it. Replay the
//     producer state from the newest snapshot (snapshot.go).
//  7. Fsync what was kept, cut and rebuilt, so that whatever is served from now on
//     survives the next power cut.
//  8. Describe the result in a RecoveryReport.
//
// Recovery can be interrupted at any step and gives the same result when repeated.
package storage
