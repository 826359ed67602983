// Package reconcile keeps a broker's replicas in line with the metadata.
//
// One task compares each new metadata image with the previous one and gives the
// changed replicas their roles and settings. Opening and removing logs runs on
// a worker per data directory, so a slow disk never delays a failover.
//
// The same task tells the controller what only this broker knows: its
// registration, the ISR changes of its leaders, failed replicas and
// directories, log ends and completed deletions. These reports derive from the
// current state, so a lost one is simply made again.
//
// A start runs in this order:
//
//	recover logs → register, naming untrusted replicas → clear distrust on disk → unfence → take roles
package reconcile
