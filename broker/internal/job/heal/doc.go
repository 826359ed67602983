// Package heal replaces the replicas and the vote of a broker that has been gone for
// heal-after. It runs on the controller, and uses the commands of an operator: moves,
// which are throttled and delete nothing before the new replica is in sync, and a change
// of voters. So it stores nothing, and a new controller only has to wait again.
//
//	watch   which broker is due
//	plan    where its replicas and its vote go
//	healer  the loop, the measurements and the health findings
package heal
