// Package clusterhealth derives the findings that follow from a cluster's
// description. Brokers use it, and so does a client whose broker is too old to
// report findings.
package clusterhealth
