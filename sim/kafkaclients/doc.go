// Package kafkaclients tests the Kafka listener with other people's clients,
// against real broker processes. It is a module of its own, so that Teralog does
// not depend on them.
//
// With -short only the Go clients run. The other tests need kcat, Java 25 and
// Maven 3.10 on the PATH, and are skipped without them. TERALOG_TEST_BINARY names a
// teralog to use instead of building one, and KAFKA_JARS a directory with
// Kafka's jars to use instead of downloading them.
//
// Some also need Python 3.15 with pip, for a recent librdkafka. With -against-kafka
// TestQueues starts Kafka from those jars instead, and logs the same figures.
// TestOldClients also needs Node.js 26, and python3.9 on the PATH.
// TestSchemaRegistry needs an unpacked Apicurio Registry in APICURIO_DIR.
package kafkaclients
