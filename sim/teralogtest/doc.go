// Package teralogtest runs a Teralog cluster inside a Go test and injects faults into it.
//
//	func TestBilling(t *testing.T) {
//		cluster := teralogtest.Start(t, teralogtest.Topic("orders", 3))
//		lost := cluster.LoseOffsetCommit("billing")
//		startBilling(t, cluster.Servers()) // or cluster.KafkaServers()
//		placeOrder(t, cluster.Client())
//		lost.Wait()
//		// Check that the order was billed once.
//	}
//
// The brokers are the real ones, with their disks in memory. They listen on loopback ports, so
// any native or Kafka client can connect, and they cannot run in a testing/synctest bubble.
// Clusters are independent of each other. The package changes no setting of the process.
//
// The manual's page docs/develop/testing.md describes what clients see of each fault.
package teralogtest
