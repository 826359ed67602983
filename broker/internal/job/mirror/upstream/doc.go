// Package upstream is a mirror's client of its source, which is Teralog or, through package kafkasource, Kafka.
//
// It refuses brokers of any other cluster than the one that it met first, and those of a release
// before build.OldestPeer. A broker that is cut off from its controller shows old metadata,
// so only Client.CurrentMetadata may justify a final decision.
package upstream
