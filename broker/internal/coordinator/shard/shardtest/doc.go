// Package shardtest runs coordinators on an in-memory log with a manual clock.
package shardtest
