// Package actions serves the HTTP requests that change something: appends, topic
// changes, group seeks, redrives and cancellations.
//
// Each request is first turned into a plan, which changes nothing and is all that a
// dry run returns. Plans are applied by the Go client over package relay, so they have
// the guarantees of the matching commands, and the caller's ACLs, quotas and audit
// identity. No other package of the broker may import the client.
package actions
