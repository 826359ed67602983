// Package raftbench measures Raft over the brokers' own log store and transport.
package raftbench
