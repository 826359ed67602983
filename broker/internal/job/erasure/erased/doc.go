// Package erased keeps erasures in the metadata. It stores only positions, never the content of a record.
//
//	erasures               ID                     Header, as JSON
//	erasure-parts          ID/PARTITION/DIGEST    Part, until all its parties have checked it
//	erased-parts           ID/PARTITION/DIGEST    Part, from then on: for mirrors, backups and the receipt
//	erasure-confirmations  ID/PARTITION/DIGEST/PARTY   Confirmation
//	erasure-notes          ID/SUBJECT             a statement for the receipt, as JSON
//
// The parties of a part are the replicas of its partition and, for a tiered topic, the object store. Each goes
// through the stages in order, and begins one only when every replica has confirmed the one before:
//
//	Compacted  No older value is left that the removal of a newer one would bring back.
//	Cleaned    The party's own files lack the records.
//	Checked    They still do, now that no other replica could have sent them again.
//
// The oldest finished erasures are forgotten when the tables exceed MaxBytes.
package erased
