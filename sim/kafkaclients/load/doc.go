// Load is the Kafka client of `teralog sim torture --kafka-load`, on franz-go.
//
//	load -prefix P -timeout D BROKER...
//
// The topics Pin and Pout have one partition per broker. Starting from each broker
// it runs a producer, a consumer, and a group that copies Pin to Pout in
// transactions. For each record that gets through, it prints
//
//	produce|consume|transact CLIENT PARTITION
//
// It exits with 1 if a record is lost, repeated or out of order. Each line of its
// input is an address that it can no longer reach, and it ends with its input.
package main
