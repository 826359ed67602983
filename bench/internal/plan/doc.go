// Package plan sizes a cluster by scaling measured costs linearly.
package plan
