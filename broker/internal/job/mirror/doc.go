// Package mirror copies topics from another cluster, with their offsets, times and
// transactions, and promotes the copies when that cluster is given up. Begin with docs/contribute/mirror.md.
//
// # The state machine
//
// The metadata holds one record for each mirror. Its stage (meta.Stage) moves as follows:
//
//	failed <-> running <-> paused
//	            ^   |
//	            |   | promote
//	            |   v
//	   resuming <- draining ------+-----------+
//	                  |           |           |
//	                  v           v           v
//	choosing --> recovering --> moving --> forking --> promoted --> deleting
//	   ^              |                       ^
//	   |              +-----------------------+
//	promote --force
//
// The table has every transition, and a test compares it with the code. Running, paused, failed, draining and
// resuming also lead to choosing by promote --force, or to forking if there is no cut or with --no-cut.
//
//	STAGE       WORK                                          NEXT
//	running     copy                                          paused failed draining deleting
//	paused      none                                          running draining deleting
//	failed      none, since no topic can continue             running paused deleting
//	draining    seal the source, and copy the rest            resuming recovering moving forking
//	resuming    unseal the source                             running draining
//	choosing    wait briefly for a last cut                   recovering forking
//	recovering  put the cut's logs and delays in place        moving forking
//	moving      take the delayed records from the source      forking deleting
//	forking     end the copied logs, and make them writable   promoted running deleting
//	promoted    fork the copies that return from the trash    deleting
//	deleting    fork, and forget the mirror
//
// A failback reads from a promoted record where the logs forked. The end of a drill replaces a promoted record by a new, running one.
//
// Each version of a record gets a new upstream.Instance on every broker, so that nothing begun for
// an earlier stage continues. All work can be repeated, so a successor simply starts again.
//
// # The packages
//
// A package imports only those above it. This one starts and stops them, and serves requests, health and metrics.
//
//	failures    the kinds of failure that brokers act on, and their text
//	host        the broker's services, and the queues that the others run on
//	meta        what is stored in the metadata, and the state machine
//	upstream    the client of the source
//	verify      the comparison of a copy with its source
//	access      the copying of users, ACLs, quotas and group settings
//	export      what a source serves to other clusters' mirrors
//	fetch       on each leader: the copying of records
//	checkpoint  on the leader of @mirrors: consistent cuts, and the recovery to one
//	reconcile   on the controller: topics, settings, promotion and failback
package mirror
