// Package kafkadump reads SCRAM verifiers from the output of
//
//	kafka-dump-log.sh --cluster-metadata-decoder --files SNAPSHOT,SEGMENT,...
//
// The files may come in any order. The result is the newest snapshot, with the log applied
// from its end. A missing record could be the deletion of a user, so a dump with a gap is
// refused. Errors never quote the input, which holds secrets.
package kafkadump
