// Package heal replaces the replicas and the vote of a broker that has been gone for
// heal-after. It runs on the controller, and uses the commands of an operator: moves,
// which are throttled and delete nothing before the new replica is in sync, and a change
// of voters. So it stores nothing, and a new controller only has to wait again.
//
// It also spreads votes over racks, and the replicas that the cluster
// itself had to put in one rack. It leaves alone what an operator chose.
//
// It also starts the moves of a decommission, since package coord knows no sizes or rates.
//
//	watch      which broker is due
//	plan       which of its replicas move, and where its vote goes
//	targets    where those replicas go, and which of them lead
//	load       what brokers and partitions store and transfer
//	leaving    which replicas of a decommissioned broker move
//	spread     which votes and replicas go to another rack
//	imbalance  which topics an operator should rebalance
//	measure    the requests for sizes and rates
//	healer     the loop and the health findings
package heal
