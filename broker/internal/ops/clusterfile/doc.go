// Package clusterfile exports topics, group settings, users, ACLs and quotas as a text file,
// and applies such a file. A plan is the steps from the metadata to the file. All of them are
// tried on a copy of the metadata before the first one runs.
//
// The brokers keep no state between requests: each one plans again, and carries on only
// if the client has approved every remaining change. So an apply survives a failover.
package clusterfile
