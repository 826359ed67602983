// Package storekeys keeps the brokers' key files consistent with what the cluster has stored.
//
// Each broker publishes the ids of its keys in the metadata, and registers them. The controller
// reports a broker that lacks a registered key. It unregisters a key once no broker has it and
// nothing stored needs it. While any key is registered, a broker without keys writes nothing.
package storekeys
