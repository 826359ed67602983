// Package activity measures the traffic of topics, partitions and clients on request. Each
// broker compares its counters at the two ends of a short window, and the broker that was
// asked adds up their rates. Nothing is sampled between requests.
package activity
