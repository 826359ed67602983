// Package clusterhealth derives the findings that follow from a cluster's
// description. Brokers use it, and so does the client for its warnings about racks.
package clusterhealth
